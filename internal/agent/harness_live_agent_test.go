package agent

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// liveAgent runs a complete agent in real time, with a unix socket and a manifest directory.
type liveAgent struct {
	*testing.T
	cri       *fakecri.Server
	cfg       config.Configuration
	manifests string

	a      *Agent
	cancel context.CancelFunc
	exited chan error
}

func newLiveAgent(t *testing.T) *liveAgent {
	t.Helper()
	unshare.Require(t) // this agent creates interfaces and nftables rules
	// Sockets live in it, so its path must be short.
	dir, err := os.MkdirTemp("/tmp", "nl") //nolint:usetesting // t.TempDir is too long for a unix socket
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	f := &liveAgent{T: t, cri: fakecri.New(fakecri.Options{PullAny: true, Programs: programs()}), cfg: config.Default(), manifests: filepath.Join(dir, "manifests")}
	socket := filepath.Join(dir, "cri.sock")
	require.NoError(t, f.cri.Listen(socket))
	t.Cleanup(func() {
		if f.cancel != nil { // the test failed, and the runtime waits for its clients
			f.cancel()
			require.NoError(t, <-f.exited)
		}
		f.cri.Close()
		if f.a != nil && f.a.backends != nil { // Run gives up on a slow task, such as generating a key, which may still write files
			f.a.controlLoops.wait.Wait()
			f.a.backends.wait.Wait()
		}
	})
	require.NoError(t, os.Mkdir(f.manifests, 0o700))
	f.cfg.RootDirectory, f.cfg.RunDirectory, f.cfg.PodLogsDir = filepath.Join(dir, "root"), filepath.Join(dir, "run"), filepath.Join(dir, "logs")
	f.cfg.StaticPodPath, f.cfg.ContainerRuntimeEndpoint = f.manifests, "unix://"+socket
	f.cfg.NodeName, f.cfg.RegistryPullQPS = "edge", new(int32(0))
	f.cfg.RuntimeRequestTimeout = metav1.Duration{Duration: 2 * time.Second}
	f.cfg.ShutdownGracePeriod = &metav1.Duration{} // do not take a logind inhibitor lock on the host
	return f
}

// programs returns the fake container processes by name.
func programs() map[string]fakecri.Program {
	flaky := func(ctx context.Context, p *fakecri.Process) int {
		if p.Attempt == 0 {
			return 1
		}
		select {
		case <-p.Terminated():
		case <-ctx.Done(): // the test failed
		}
		return 0
	}
	return map[string]fakecri.Program{
		"flaky": flaky,
		"once":  func(_ context.Context, p *fakecri.Process) int { p.Sleep(300 * time.Millisecond); return 0 },
		"fails": func(_ context.Context, p *fakecri.Process) int { p.Sleep(300 * time.Millisecond); return 4 },
	}
}

func (f *liveAgent) start() {
	f.Helper()
	var a *Agent
	// A child process forked by another test may hold the previous agent's lock until it calls exec.
	require.Eventually(f, func() bool {
		var err error
		a, err = New(f.cfg, "v0")
		return err == nil
	}, time.Minute, 10*time.Millisecond)
	ctx, cancel := context.WithCancel(context.Background())
	f.a, f.cancel, f.exited = a, cancel, make(chan error, 1)
	ready := make(chan struct{})
	go func() { f.exited <- a.Run(ctx, func() { close(ready) }) }()
	<-ready
}

func (f *liveAgent) stop() {
	f.Helper()
	f.cancel()
	f.cancel = nil
	require.NoError(f, <-f.exited)
}

func (f *liveAgent) write(p *corev1.Pod) {
	f.Helper()
	p.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"}
	f.writeObject(p.Name, p)
}

func (f *liveAgent) writeObject(name string, o any) {
	f.Helper()
	text, err := yaml.Marshal(o)
	require.NoError(f, err)
	temp := filepath.Join(filepath.Dir(f.manifests), name)
	require.NoError(f, os.WriteFile(temp, text, 0o600))
	require.NoError(f, os.Rename(temp, filepath.Join(f.manifests, name+".yaml")))
}

// eventually waits until mismatch returns "".
func (f *liveAgent) eventually(what string, mismatch func() string) {
	f.Helper()
	var text string
	if !testenv.Poll(3*time.Minute, 50*time.Millisecond, func() bool { text = mismatch(); return text == "" }) {
		require.FailNow(f, "timed out: "+what, "%s\n%s", text, f.cri.Snapshot())
	}
}

// samplePods returns a variety of pods; %d in a name stands for a number.
func samplePods() []*corev1.Pod {
	containers := func(names ...string) []corev1.Container {
		var list []corev1.Container
		for _, name := range names {
			list = append(list, corev1.Container{Name: name, Image: "app:1"})
		}
		return list
	}
	buildPod := func(name string, policy corev1.RestartPolicy, inits, mains []corev1.Container) *corev1.Pod {
		p := newPod(name + "-%d")
		p.Spec.RestartPolicy, p.Spec.InitContainers, p.Spec.Containers = policy, inits, mains
		p.Spec.TerminationGracePeriodSeconds = new(int64(2))
		return p
	}
	sidecar := containers("proxy")
	sidecar[0].RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
	return []*corev1.Pod{
		buildPod("plain", corev1.RestartPolicyAlways, nil, containers("main")),
		buildPod("pair", corev1.RestartPolicyAlways, nil, containers("main", "side")),
		buildPod("init", corev1.RestartPolicyAlways, containers("once"), containers("main")),
		buildPod("sidecar", corev1.RestartPolicyAlways, append(sidecar, containers("once")...), containers("main")),
		buildPod("job", corev1.RestartPolicyNever, nil, containers("once")),
		buildPod("failing", corev1.RestartPolicyNever, nil, containers("fails")),
		buildPod("sidejob", corev1.RestartPolicyOnFailure, sidecar, containers("once")),
		buildPod("flaky", corev1.RestartPolicyAlways, nil, containers("flaky")),
	}
}

// expectedPhase returns the phase that the named sample pod should reach.
func expectedPhase(name string) corev1.PodPhase {
	switch kind, _, _ := strings.Cut(name, "-"); kind {
	case "job", "sidejob":
		return corev1.PodSucceeded
	case "failing":
		return corev1.PodFailed
	}
	return corev1.PodRunning
}

// statusMismatch describes a pod that is missing, unready, in the wrong phase, or whose first container has the wrong image. It
// returns "" if there is none.
func (f *liveAgent) statusMismatch(want map[string]string) string {
	var text []string
	left := maps.Clone(want)
	list := f.a.Pods(f.Context())
	for i := range list.Items {
		p := &list.Items[i]
		delete(left, p.Name)
		ready := p.Status.Phase != corev1.PodRunning
		for _, c := range p.Status.Conditions {
			ready = ready || c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
		}
		for _, c := range p.Status.ContainerStatuses {
			ready = ready && (c.Name != p.Spec.Containers[0].Name || strings.HasSuffix(c.Image, want[p.Name]))
		}
		if want[p.Name] == "" || p.DeletionTimestamp != nil || p.Status.Phase != expectedPhase(p.Name) || !ready {
			text = append(text, fmt.Sprintf("%s is %s %s %s", p.Name, p.Status.Phase, p.Status.Reason, p.Status.Message))
		}
	}
	for name := range left {
		text = append(text, name+" is missing")
	}
	return strings.Join(text, "\n")
}

// checkInvariants verifies the invariants against the runtime's call journal.
func (f *liveAgent) checkInvariants() {
	f.Helper()
	seen := map[fakecri.ContainerKey]string{}
	for _, c := range f.cri.Calls() {
		if c.RPC == "CreateContainer" {
			seen[fakecri.ContainerKey{UID: c.UID, Name: c.Container}] = c.Pod
			require.LessOrEqual(f, f.cri.Starts(fakecri.AttemptKey{UID: c.UID, Name: c.Container, Attempt: c.Attempt}), 1, "%s %s", c.Pod, c.Container)
		}
	}
	for key, name := range seen {
		require.LessOrEqual(f, f.cri.MaxRunning(key), 1, "INV-1: %s %s", name, key.Name)
		if key.Name == "once" || key.Name == "fails" {
			require.LessOrEqual(f, f.cri.TotalStarts(key), 1, "INV-7: %s %s", name, key.Name)
		}
	}
}
