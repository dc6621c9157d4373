package readlimit

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// BeingWritten reports whether a process has a file open for writing. The kernel grants a lease for
// reading only while nobody has, which tells a finished file from one that is half written, at once
// and for sure. A writer that comes while the lease is held waits the few microseconds until it is
// given back; the signal about it has no effect on a Go program. Where leases are refused, as on a
// foreign file system or without CAP_LEASE, known is false.
func BeingWritten(f *os.File) (is, known bool) {
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	if err != nil {
		is = errors.Is(err, unix.EAGAIN)
		return is, is
	}
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	return false, err == nil
}
