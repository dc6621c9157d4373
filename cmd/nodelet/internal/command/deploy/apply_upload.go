package deploy

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// The end of a pipe looks the same after a complete manifest and after a fragment, which would delete the missing objects. But when
// an SSH connection breaks, sshd closes all three streams of its command together.

// hangUpTime is how long after the end of the input the reader of standard error may go away.
const hangUpTime = 50 * time.Millisecond

// uploadHasBroken reports whether piped input, which has just ended, has lost the reader of standard error too. Either file may be nil.
func uploadHasBroken(input, stderr *os.File) (isBroken bool) {
	if !isPipeOrSocket(input.Stat()) || !isPipeOrSocket(stderr.Stat()) { // a nil file returns an error
		return false
	}
	raw, err := stderr.SyscallConn()
	if err != nil {
		return false
	}
	deadline := time.Now().Add(hangUpTime)
	_ = raw.Control(func(fd uintptr) { // it fails only for a closed file
		watched := []unix.PollFd{{Fd: int32(fd)}} // an error and a hang-up are reported without a request
		for {
			_, err := unix.Poll(watched, int(max(time.Until(deadline), 0).Milliseconds()))
			if !errors.Is(err, unix.EINTR) {
				break
			}
		}
		isBroken = watched[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
	})
	return isBroken
}

// isPiped reports whether a value of -f names a pipe, as "-" and the shell's <(COMMAND) do.
func isPiped(arg string) bool {
	if arg == "-" {
		return isPipeOrSocket(os.Stdin.Stat())
	}
	return isPipeOrSocket(os.Stat(arg))
}

func isPipeOrSocket(info fs.FileInfo, err error) bool {
	return err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0
}
