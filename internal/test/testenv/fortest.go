package testenv

import (
	"context"
	"os"
	"testing"
	"time"

	"nodelet.dev/nodelet/internal/test/needs"
)

const stopWait = 2 * time.Minute

// ForTest starts a private containerd that stops when the test finishes, and prints its log on failure. It skips a test
// that does not run under isolate.sh. There, a missing dependency is a failure, because somebody has asked for the test.
func ForTest(tb testing.TB, flavor Flavor) *Containerd {
	tb.Helper()
	return ForTestWith(tb, Options{Flavor: flavor})
}

// ForTestWith is ForTest with options. It overrides Dir and Owned.
func ForTestWith(tb testing.TB, o Options) *Containerd {
	tb.Helper()
	needs.Isolation(tb)
	if err := Sweep(tb.Context(), os.TempDir()); err != nil {
		tb.Log(err)
	}
	// The test's TempDir names the test in its path, which makes it too long for unix sockets.
	dir, err := os.MkdirTemp("", "rig") //nolint:usetesting // see above
	if err != nil {
		tb.Fatal(err)
	}
	if err := os.Chmod(dir, 0o711); err != nil { // root of a user namespace looks up its rootfs here
		tb.Fatal(err)
	}
	o.Dir, o.Owned = dir, true
	c, err := Start(tb.Context(), o)
	if err != nil {
		_ = os.RemoveAll(dir)
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if tb.Failed() {
			tb.Logf("log of containerd (%s):\n%s", o.Flavor, lastLines(c.Log(), 200))
		}
		// The test's context is canceled before cleanup.
		ctx, cancel := context.WithTimeout(context.Background(), stopWait)
		defer cancel()
		if err := c.Stop(ctx); err != nil {
			tb.Error(err)
		}
	})
	return c
}
