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
	"testing/synctest"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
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

// withDefaults runs a test in a bubble. Each call of open starts workers with all defaults, on the same directory.
func withDefaults(t *testing.T, test func(t *testing.T, fake *fakecri.Server, open func() *podworkers.Workers)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		fake, dir := fakecri.New(fakecri.Options{PullAny: true}), t.TempDir()
		defer fake.Close()
		client := runtime.New(runtime.Options{RuntimeEndpoint: "fake", Dialer: fake.Bufconn(), Node: convert.Node{PodLogsDir: t.TempDir()}})
		go func() { check(client.Run(t.Context())) }()
		test(t, fake, func() *podworkers.Workers {
			workers, err := podworkers.Open(t.Context(), podworkers.Config{Runtime: client, RootDir: dir})
			require.NoError(t, err)
			return workers
		})
	})
}

func TestDefaultStoreResumesPods(t *testing.T) {
	withDefaults(t, func(t *testing.T, fake *fakecri.Server, open func() *podworkers.Workers) {
		t.Helper()
		p := crashOnce()
		c := &p.Spec.Containers[0]
		c.Command = []string{"sleep", "3600"}
		c.Lifecycle = &corev1.Lifecycle{PostStart: &corev1.LifecycleHandler{Exec: &corev1.ExecAction{Command: []string{"touch", "/ready"}}}}
		workers := open()
		require.NoError(t, workers.UpdatePod(p))
		time.Sleep(5 * time.Second)
		workers.Stop(t.Context())

		workers = open()
		synctest.Wait()
		reports, _ := workers.TakeReports()
		require.True(t, reports[0].Status.ContainerStatuses[0].Ready, "the hook ran, and the probe's result was stored")
		require.NoError(t, workers.UpdatePod(p))
		time.Sleep(time.Second)
		require.Equal(t, 1, countCalls(fake, "StartContainer"))

		p.DeletionTimestamp = new(metav1.Now())
		require.NoError(t, workers.UpdatePod(p))
		time.Sleep(time.Minute)
		_, finished := workers.TakeReports()
		require.Equal(t, []types.UID{p.UID}, finished)
		workers.Forget(p.UID)
		workers.Stop(t.Context())

		workers = open()
		defer workers.Stop(t.Context())
		require.Empty(t, workers.UIDs())
	})
}

func TestUpdatePodRejectsWhatItCannotApply(t *testing.T) {
	withDefaults(t, func(t *testing.T, _ *fakecri.Server, open func() *podworkers.Workers) {
		t.Helper()
		workers, running := open(), crashOnce()
		defer workers.Stop(t.Context())
		require.NoError(t, workers.UpdatePod(running))
		for want, edit := range map[string]func(*corev1.Pod){
			`metadata.uid: ""`:                   func(p *corev1.Pod) { p.UID = "" },
			`metadata.uid: "../x"`:               func(p *corev1.Pod) { p.UID = "../x" },
			"spec.containers[0].image: Required": func(p *corev1.Pod) { p.Spec.Containers[0].Image = "" },
			"spec: the change cannot be applied": func(p *corev1.Pod) { p.Spec.HostNetwork = true },
		} {
			p := running.DeepCopy()
			edit(p)
			require.ErrorContains(t, workers.UpdatePod(p), "pod default/web: "+want)
		}
		workers.Dispatch(running.UID, podworkers.Update{Stop: &podworkers.StopRequest{Delete: true}})
		require.ErrorContains(t, workers.UpdatePod(running), "it is being deleted")
	})
}

func TestOpenNamesMissingFields(t *testing.T) {
	for want, config := range map[string]podworkers.Config{
		"Config.Runtime is required":              {},
		"Config.RootDir must be an absolute path": {Runtime: newMachine()},
		"Volumes and Messages are required":       {Runtime: newMachine(), RootDir: t.TempDir()},
	} {
		_, err := podworkers.Open(t.Context(), config)
		require.ErrorContains(t, err, want)
	}
}
