package readlimit

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// BeingWritten reports whether any process has the file open for writing, in which case the kernel refuses a read
// lease. A writer that opens the file during the check blocks for a few microseconds; Go ignores the resulting SIGIO.
// known is false if leases are unavailable, as on a network file system or without CAP_LEASE.
func BeingWritten(f *os.File) (is, known bool) {
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	if err != nil {
		is = errors.Is(err, unix.EAGAIN)
		return is, is
	}
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	return false, err == nil
}
