// Package unshare runs tests and commands in new Linux namespaces, so that they cannot change the host's mounts or
// network.
package unshare

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"

	"nodelet.dev/nodelet/internal/test/needs"
)

// Namespaces is a set of namespace types.
type Namespaces int

// A new network namespace is empty. The mounts of a new mount namespace do not propagate to the host.
const (
	Mounts  Namespaces = syscall.CLONE_NEWNS
	Network Namespaces = syscall.CLONE_NEWNET
)

const childVariable = "NODELET_TEST_UNSHARED"

// Command makes cmd start in new namespaces.
func Command(cmd *exec.Cmd, n Namespaces) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: uintptr(n)}
}

// Test runs the calling test again in a child process with new namespaces and additional environment variables. It
// returns true in the child. In the parent it returns false once the child has passed, and the test must then return.
func Test(t *testing.T, n Namespaces, env ...string) (child bool) {
	t.Helper()
	if os.Getenv(childVariable) != "" {
		return true
	}
	needs.Root(t)
	levels := strings.Split("^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$", "/")
	requested := strings.Split(flag.Lookup("test.run").Value.String(), "/")
	levels = append(levels, requested[min(len(levels), len(requested)):]...) // keeps a filter on subtests
	args := []string{"-test.v", "-test.run=" + strings.Join(levels, "/")}
	if deadline, ok := t.Deadline(); ok {
		args = append(args, "-test.timeout="+time.Until(deadline).String())
	}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") || slices.Contains([]string{"test.cpu", "test.parallel", "test.short"}, f.Name) {
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
	cmd.Env = slices.Concat(os.Environ(), env, []string{childVariable + "=1"})
	Command(cmd, n)
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	require.NoError(t, err)
	if strings.Contains(string(out), "--- SKIP: "+t.Name()+" ") {
		t.SkipNow()
	}
	require.True(t, strings.Contains(string(out), "--- PASS: "+t.Name()+" "), "the child did not run the test")
	return false
}

// Exec restarts the program in new namespaces with an additional environment variable. It returns only on failure.
func Exec(n Namespaces, env string) error {
	runtime.LockOSThread() // the new program inherits this thread's namespaces
	err := syscall.Unshare(int(n))
	if err == nil && n&Mounts != 0 {
		err = syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, "")
	}
	if err == nil {
		err = syscall.Exec("/proc/self/exe", os.Args, append(os.Environ(), env))
	}
	return fmt.Errorf("cannot create namespaces, which needs root: %w", err)
}

// InNetwork runs f in an existing network namespace. The sockets that f opens stay in it.
func InNetwork(tb testing.TB, ns netns.NsHandle, f func()) {
	tb.Helper()
	runtime.LockOSThread() // stays locked after a failure, so that the thread is discarded
	previous, err := netns.Get()
	require.NoError(tb, err)
	require.NoError(tb, netns.Set(ns))
	f()
	require.NoError(tb, netns.Set(previous))
	runtime.UnlockOSThread()
	require.NoError(tb, previous.Close())
}
