// Package e2e tests the built nodelet binary. Tests named TestReal* use a real containerd, and those named TestInterop* also
// other projects' programs. The others are integration tests on fakecri.
package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// repoRoot is the root of the repository.
const repoRoot = "../../.."

// waitTimeout only decides how long a failing test takes. A runtime that loses track of a container
// may need two minutes beyond the grace period.
const waitTimeout = 5 * time.Minute

// The documented exit codes.
const (
	exitFailure     = 1
	exitUnavailable = 69
	exitTemporary   = 75
)

// binaryVariable passes the built binary to a test that runs in a child process.
const binaryVariable = "E2E_BINARY"

var buildDir string

func TestMain(m *testing.M) {
	if !unshare.Entered() {
		// The namespaces have no route to a module proxy. The build reports a module that is still missing.
		_ = exec.Command("go", "list", "-deps", "..").Run()
	}
	unshare.Enter()
	m.Run()
	_ = os.RemoveAll(buildDir)
}

// build inherits GOFLAGS and CGO_ENABLED, so that it reuses the packages that go test has compiled.
var build = sync.OnceValues(func() (path string, err error) {
	if buildDir, err = os.MkdirTemp("", "nodelet-e2e"); err != nil {
		return "", err
	}
	path = filepath.Join(buildDir, "nodelet")
	cmd := exec.Command("go", "build", "-buildvcs=false", "-ldflags", "-s -w", "-o", path, "..")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return path, nil
})

// binary returns the path of nodelet, which is built once per test run.
func binary(t *testing.T) string {
	t.Helper()
	if path := os.Getenv(binaryVariable); path != "" {
		return path
	}
	needs.Sources(t)
	unshare.Require(t)
	path, err := build()
	require.NoError(t, err)
	return path
}

// pathWithBinary returns a PATH in which the built nodelet comes first.
func pathWithBinary(t *testing.T) string {
	t.Helper()
	return filepath.Dir(binary(t)) + ":" + os.Getenv("PATH")
}
