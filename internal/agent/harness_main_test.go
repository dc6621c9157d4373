package agent

import (
	"io"
	"log/slog"
	"os"
	goruntime "runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/test/unshare"
)

func TestMain(m *testing.M) {
	unshare.Enter() // agents mount volumes, and those from New write nftables rules
	if !slices.ContainsFunc(os.Args, func(a string) bool { return a == "-test.v=true" }) {
		klog.LogToStderr(false)
		klog.SetOutput(io.Discard)
		slog.SetDefault(slog.New(slog.DiscardHandler))
	}
	debug.SetGCPercent(400) // the heap is small, so the default would collect all the time
	defer unshare.TempDirInMemory()()
	m.Run()
}

// forbidIO makes the calling goroutine crash the tests, with SIGSYS and its stack, if it uses a path, a socket or a child process.
// Every test of this package runs the sync loop so, which checks INV-45 for all that they make it call.
func forbidIO() {
	if !filtersLoop {
		return
	}
	_ = time.Now().String()                                                      // loads the local time zone
	goruntime.LockOSThread()                                                     // the filter applies to the thread, which ends with the goroutine
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // the number of the system call
	for _, call := range []uint32{
		unix.SYS_OPENAT, unix.SYS_OPENAT2, unix.SYS_NEWFSTATAT, unix.SYS_STATX, unix.SYS_STATFS, unix.SYS_READLINKAT, unix.SYS_FACCESSAT,
		unix.SYS_FACCESSAT2, unix.SYS_MKDIRAT, unix.SYS_UNLINKAT, unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2, unix.SYS_MOUNT, unix.SYS_UMOUNT2,
		unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_SOCKET, unix.SYS_CONNECT, unix.SYS_WAITID,
	} {
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_TRAP})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	if err == nil {
		err = unix.Prctl(unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(program)), 0, 0)
	}
	goruntime.KeepAlive(program)
	if err != nil {
		panic(err)
	}
}
