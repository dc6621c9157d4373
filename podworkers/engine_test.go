package podworkers_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func runExample(t *testing.T, program, endpoint string) {
	t.Helper()
	var log strings.Builder
	cmd := exec.CommandContext(t.Context(), program)
	cmd.Env, cmd.Stderr = append(os.Environ(), "CONTAINER_RUNTIME_ENDPOINT="+endpoint), &log
	out, err := cmd.Output()
	require.NoError(t, err, "%s%s", out, &log)
	require.Equal(t, `docker.io/library/busybox:1.36 is ready, restart count 1
docker.io/library/busybox:1.37 is ready, restart count 2
deleted
`, string(out), log.String())
}

// The package's example also runs on the in-memory runtime.
func Example_fakeRuntime() {
	dir, err := os.MkdirTemp("", "fakecri")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	fake, socket := fakecri.New(fakecri.Options{PullAny: true}), filepath.Join(dir, "cri.sock")
	defer fake.Close()
	check(fake.Listen(socket))
	check(os.Setenv("CONTAINER_RUNTIME_ENDPOINT", socket))

	Example()
	fmt.Println("probed:", countCalls(fake, "ExecSync") >= 2)
	fmt.Println("sandboxes created:", countCalls(fake, "RunPodSandbox"), "left:", len(fake.Snapshot().Sandboxes))
	// Output:
	// docker.io/library/busybox:1.36 is ready, restart count 1
	// docker.io/library/busybox:1.37 is ready, restart count 2
	// deleted
	// probed: true
	// sandboxes created: 1 left: 0
}

func countCalls(fake *fakecri.Server, method string) int {
	return len(slices.DeleteFunc(fake.Calls(), func(c fakecri.Call) bool { return c.RPC != method }))
}

func TestRealEngineExample(t *testing.T) {
	needs.Isolation(t)
	program := testenv.BuildExample(t, "..", "example_test.go", "Example")
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			containerd := testenv.ForTest(t, flavor)
			for _, version := range []string{"1.36", "1.37"} {
				image, err := testenv.Busybox(t.Context(), version)
				require.NoError(t, err)
				require.NoError(t, containerd.Import(t.Context(), map[string]v1.Image{"docker.io/library/busybox:" + version: image}))
			}
			runExample(t, program, containerd.Endpoint())
			conn, err := containerd.Dial()
			require.NoError(t, err)
			left, err := runtimeapi.NewRuntimeServiceClient(conn).ListPodSandbox(t.Context(), &runtimeapi.ListPodSandboxRequest{})
			require.NoError(t, errors.Join(err, conn.Close()))
			require.Empty(t, left.GetItems())
		})
	}
}
