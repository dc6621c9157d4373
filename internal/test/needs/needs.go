// Package needs skips a test that this machine or this run cannot serve, and says why.
//
// With CI=true, a missing privilege or tool fails the test instead, so that CI cannot pass by skipping.
package needs

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Missing skips the test because the machine lacks something, or fails it in CI.
func Missing(tb testing.TB, reason string) {
	tb.Helper()
	if os.Getenv("CI") == "true" {
		tb.Fatalf("%s (with CI=true, this is a failure and not a skip)", reason)
	}
	tb.Skip(reason)
}

// Root requires the privileges to mount file systems, create namespaces and cgroups, and give files to other users.
func Root(tb testing.TB) {
	tb.Helper()
	if os.Geteuid() != 0 || !HasCapability(unix.CAP_SYS_ADMIN) || !hasOtherUsers() {
		Missing(tb, "this test needs root, with CAP_SYS_ADMIN")
	}
}

// HasCapability reports whether a capability is in effect for this process. Root lacks some in a container.
func HasCapability(capability int) bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err == nil && sets[capability/32].Effective&(1<<(capability%32)) != 0
}

// hasOtherUsers is false in the user namespace of an ordinary user, which maps a single ID.
func hasOtherUsers() bool {
	text, _ := os.ReadFile("/proc/self/uid_map") // a kernel without user namespaces has no such file
	mapping := strings.Fields(string(text))
	return len(mapping) != 3 || mapping[2] != "1"
}

// Program requires a program, by name or by path, from a Debian package.
func Program(tb testing.TB, program, debianPackage string) {
	tb.Helper()
	if _, err := exec.LookPath(program); err != nil {
		Missing(tb, fmt.Sprintf("this test needs %s, from the Debian package %s", program, debianPackage))
	}
}

// Long skips a long test under -short, and so in make test without FULL=1. Call it in a test that takes more than about a quarter of a
// second of CPU time, usually because it repeats a scenario with many inputs or for hours of virtual time. make test-race needs -short
// for other reductions, and sets TEST_LONG=1 to keep these tests.
func Long(tb testing.TB) {
	tb.Helper()
	if testing.Short() && os.Getenv("TEST_LONG") != "1" {
		tb.Skip("-short omits the long tests; make test FULL=1 runs them")
	}
}

// Build skips a test that builds a program under -short. Otherwise it calls [Sources].
func Build(tb testing.TB) {
	tb.Helper()
	if testing.Short() {
		tb.Skip("-short omits the tests that build a program")
	}
	Sources(tb)
}

// Sources lists the module's files for a test that builds a program. The test does not import the program, so go test would not
// otherwise know that an edit invalidates its cached result.
func Sources(tb testing.TB) {
	tb.Helper()
	goMod, err := exec.CommandContext(tb.Context(), "go", "env", "GOMOD").Output()
	require.NoError(tb, err)
	require.NoError(tb, filepath.WalkDir(filepath.Dir(string(goMod)), func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && (entry.Name() == "bin" || entry.Name() == ".git") {
			return fs.SkipDir
		}
		return err
	}))
}

// Isolated reports whether testenv/isolate.sh has started this process.
func Isolated() bool { return os.Getenv("TEST_ISOLATED") != "" }

// Isolation skips a test that could change the machine, unless it runs under testenv/isolate.sh. Running that script
// is therefore the only way to ask for such a test.
func Isolation(tb testing.TB) {
	tb.Helper()
	if !Isolated() {
		tb.Skip("this test runs only when asked for, in isolation; see make help")
	}
}
