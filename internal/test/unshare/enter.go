package unshare

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"nodelet.dev/nodelet/internal/test/needs"
)

// enteredVariable marks a test binary that [Enter] has started, and its children.
const enteredVariable = "TEST_ENTERED"

// exitUnusable is the status of a process that could not set up its new namespaces.
const exitUnusable = 77

// Enter runs the test binary again in new mount and network namespaces, and exits with its status. Call it first in the
// TestMain of a package whose tests mount file systems or run an agent. An ordinary user becomes root of a new user
// namespace.
//
// It returns in the new process, and in one that is isolated already. It also returns if the kernel refuses the
// namespaces; [Require] then skips the tests that need them.
func Enter() {
	if !strings.HasSuffix(os.Args[0], ".test") || needs.Isolated() { // testscript runs copies of the binary as commands
		return
	}
	switch os.Getenv(enteredVariable) {
	case "":
		restart()
	case "new":
		if err := errors.Join(SetUpNetwork(), hideInstallation(), os.Setenv(enteredVariable, "ready")); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(exitUnusable)
		}
	}
}

// hideInstallation keeps the tests away from the configuration, sockets and data of a nodelet or kubelet on this machine.
func hideInstallation() error {
	for _, dir := range []string{
		"/etc/nodelet", "/run/nodelet", "/var/lib/nodelet", "/etc/kubernetes", "/var/lib/kubelet",
		"/run/containerd", "/var/log/containers", "/var/log/pods",
	} {
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "mode=755"); err != nil && !errors.Is(err, syscall.ENOENT) {
			return fmt.Errorf("cannot hide %s: %w", dir, err)
		}
	}
	return nil
}

// Entered reports whether the process has its own mounts and network.
func Entered() bool { return needs.Isolated() || os.Getenv(enteredVariable) != "" }

// Require skips a test that needs the namespaces of [Enter], if it does not have them.
func Require(tb testing.TB) {
	tb.Helper()
	if !Entered() {
		needs.Missing(tb, "this test needs its own mounts and network: run it as root, or allow user namespaces")
	}
}

// TempDirInMemory points TMPDIR to a new tmpfs, where a flush costs nothing, if the process has its own mounts. It returns a
// function that removes the tmpfs.
func TempDirInMemory() (remove func()) {
	if !Entered() {
		return func() {}
	}
	dir, err := os.MkdirTemp("", "")
	if err == nil {
		err = errors.Join(syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=2g"), os.Setenv("TMPDIR", dir))
	}
	if err != nil {
		panic(err)
	}
	return func() {
		if err := errors.Join(syscall.Unmount(dir, syscall.MNT_DETACH), os.Remove(dir)); err != nil {
			panic(err)
		}
	}
}

// restart returns only if the namespaces cannot be created or set up.
func restart() {
	cmd := exec.Command(os.Args[0], os.Args[1:]...) //nolint:noctx // the child enforces the test's timeout
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), enteredVariable+"=new")
	Command(cmd, Mounts|Network)
	if os.Geteuid() != 0 {
		cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	runtime.LockOSThread() // the signal is sent when the thread that started the child ends
	err := cmd.Run()
	runtime.UnlockOSThread()
	switch {
	case err == nil:
		os.Exit(0)
	case cmd.Process != nil && cmd.ProcessState.ExitCode() != exitUnusable:
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
