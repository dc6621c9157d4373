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

	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// buildExample builds the example as a program in another module, which cannot import internal packages.
func buildExample(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	copyFile := func(from, to string, replacements ...string) {
		text, err := os.ReadFile(from)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, to), []byte(strings.NewReplacer(replacements...).Replace(string(text))), 0o600))
	}
	copyFile("example_test.go", "main.go", "package podworkers_test", "package main", "func Example()", "func main()")
	copyFile("../go.sum", "go.sum")
	copyFile("../go.mod", "go.mod", "module nodelet.dev/nodelet\n",
		fmt.Sprintf("module example.com/agent\nrequire nodelet.dev/nodelet v0.0.0\nreplace nodelet.dev/nodelet => %q\n", root))
	build := exec.CommandContext(t.Context(), "go", "build", "-C", dir, "-ldflags=-s -w", "-o", "agent")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return filepath.Join(dir, "agent")
}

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

// The miniature agent also runs on the in-memory runtime.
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
	program := buildExample(t)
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
