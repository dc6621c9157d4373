package podworkers_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// program is an agent on the default dependencies. Its PLEG has relisted before Open, when the client has no owner yet.
type program struct {
	*podworkers.Workers
	t       *testing.T
	client  *runtime.Client
	pleg    *pleg.PLEG
	cancel  context.CancelFunc
	unknown map[types.UID]bool // the pods without a worker that HandlePLEG has shown
}

// beforeOwners is a client as a release without owners had it: Open cannot give it one.
type beforeOwners struct{ *runtime.Client }

func (beforeOwners) SetDefaultOwner() {}

func withRuntime(t *testing.T, test func(t *testing.T, fake *fakecri.Server)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		fake := fakecri.New(fakecri.Options{PullAny: true})
		defer fake.Close()
		test(t, fake)
	})
}

func newProgram(t *testing.T, fake *fakecri.Server, o runtime.Options) *program {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	o.RuntimeEndpoint, o.Dialer, o.Node.PodLogsDir = "fake", fake.Bufconn(), t.TempDir()
	p := &program{t: t, client: runtime.New(o), cancel: cancel, unknown: map[types.UID]bool{}}
	go func() { check(p.client.Run(ctx)) }()
	p.pleg = pleg.NewEvented(p.client, pleg.Options{})
	go p.pleg.Run(ctx)
	time.Sleep(1500 * time.Millisecond)
	return p
}

func (p *program) open(c podworkers.Config) *program {
	p.t.Helper()
	if c.Runtime == nil {
		c.Runtime = p.client
	}
	var err error
	p.Workers, err = podworkers.Open(p.t.Context(), c)
	require.NoError(p.t, err)
	p.t.Cleanup(p.stop)
	return p
}

func startProgram(t *testing.T, fake *fakecri.Server, dir, owner string) *program {
	t.Helper()
	return newProgram(t, fake, runtime.Options{Owner: owner}).open(podworkers.Config{RootDir: dir})
}

func (p *program) stop() {
	if p.Workers != nil {
		p.Stop(context.Background())
	}
	p.Workers = nil
	p.cancel()
}

// run is the sync loop, for some time.
func (p *program) run(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		changed, orphans := p.HandlePLEG(p.pleg.Changes())
		for _, c := range append(changed, orphans...) {
			if len(c.Observed.Sandboxes) > 0 && !p.Dispatch(c.UID, podworkers.Update{}) {
				p.unknown[c.UID] = true
			}
		}
	}
}

func (p *program) start(edits ...func(*corev1.Pod)) *corev1.Pod {
	p.t.Helper()
	out := sleeper(func(*corev1.PodSpec) {})
	for _, edit := range edits {
		edit(out)
	}
	require.NoError(p.t, p.UpdatePod(out))
	p.run(2 * time.Second)
	return out
}

func fromFile(p *corev1.Pod) { p.Annotations = map[string]string{pod.SourceAnnotation: "file"} }

// ofAgent marks a pod as the agent's sources do.
func ofAgent(p *corev1.Pod) {
	p.Annotations = map[string]string{pod.SourceAnnotation: "file", pod.OriginAnnotation: "/web.yaml"}
}

func runningContainers(fake *fakecri.Server, uid types.UID) (out []fakecri.ContainerState) {
	for _, c := range fake.Snapshot().Containers {
		if c.UID == string(uid) && c.State == runtimeapi.ContainerState_CONTAINER_RUNNING {
			out = append(out, c)
		}
	}
	return out
}

func TestProgramsSeeOnlyTheirOwnPods(t *testing.T) {
	withRuntime(t, func(t *testing.T, fake *fakecri.Server) {
		t.Helper()
		var programs []*program
		var pods []*corev1.Pod
		for _, owner := range []string{pod.AgentOwner, "", "", "named"} {
			p := startProgram(t, fake, t.TempDir(), owner)
			programs, pods = append(programs, p), append(pods, p.start(ofAgent))
		}
		labels := map[string]bool{}
		for i, p := range programs {
			p.run(2 * time.Minute)
			require.Empty(t, p.unknown)
			listed, err := p.client.ListPods(t.Context())
			require.NoError(t, err)
			require.Len(t, listed, 1)
			require.Contains(t, listed, pods[i].UID)
			usage, err := p.client.Usage(t.Context(), nil)
			require.NoError(t, err)
			require.Len(t, usage, 1)
			labels[runningContainers(fake, pods[i].UID)[0].Labels[convert.LabelOwned]] = true
		}
		require.Len(t, labels, 4)
		require.Subset(t, labels, map[string]bool{"true": true, "named": true})

		for _, other := range pods[:3] { // knowing a UID is not enough
			require.NoError(t, programs[3].UpdatePod(&corev1.Pod{UID: other.UID, DeletionTimestamp: new(metav1.Now())}))
			programs[3].run(time.Minute)
			require.Len(t, runningContainers(fake, other.UID), 1)
		}
	})
}

func TestPodsFromBeforeOwnersAreAdopted(t *testing.T) {
	for name, edit := range map[string]func(*corev1.Pod){"plain": func(*corev1.Pod) {}, "exported from the agent": ofAgent} {
		t.Run(name, func(t *testing.T) {
			withRuntime(t, func(t *testing.T, fake *fakecri.Server) {
				t.Helper()
				dir, old := t.TempDir(), newProgram(t, fake, runtime.Options{})
				web := old.open(podworkers.Config{RootDir: dir, Runtime: beforeOwners{old.client}}).start(edit)
				old.stop()
				first := runningContainers(fake, web.UID)
				require.Equal(t, "true", first[0].Labels[convert.LabelOwned])

				p := startProgram(t, fake, dir, "")
				p.run(2 * time.Minute)
				require.Equal(t, first, runningContainers(fake, web.UID))

				require.NoError(t, fake.Exit(first[0].ID, 1, "Error"))
				p.run(3 * time.Second)
				second := runningContainers(fake, web.UID)
				require.Len(t, second, 1, "the event arrived")
				require.NotEqual(t, "true", second[0].Labels[convert.LabelOwned])
				p.stop()

				p = startProgram(t, fake, dir, "") // its sandbox and its container now have different labels
				p.run(2 * time.Minute)
				require.Equal(t, second, runningContainers(fake, web.UID))
				require.Equal(t, 1, countCalls(fake, "RunPodSandbox"))
				p.stop()

				require.NoError(t, os.Remove(filepath.Join(dir, "state.db")))
				p = startProgram(t, fake, dir, "") // only its container shows whose it is
				time.Sleep(time.Minute)
				_, orphans := p.HandlePLEG(p.pleg.Changes())
				require.Len(t, orphans, 1)
				meta := metav1.ObjectMeta{UID: orphans[0].UID, Annotations: web.Annotations, DeletionTimestamp: new(metav1.Now())}
				require.NoError(t, p.UpdatePod(&corev1.Pod{ObjectMeta: meta}))
				p.run(time.Minute)
				require.Empty(t, fake.Snapshot().Sandboxes)
			})
		})
	}
}

func TestOthersLeavePodsFromBeforeOwnersAlone(t *testing.T) {
	withRuntime(t, func(t *testing.T, fake *fakecri.Server) {
		t.Helper()
		old := newProgram(t, fake, runtime.Options{})
		old.open(podworkers.Config{RootDir: t.TempDir(), Runtime: beforeOwners{old.client}}).start(fromFile)
		for _, owner := range []string{pod.AgentOwner, ""} {
			p := startProgram(t, fake, t.TempDir(), owner)
			p.run(2 * time.Minute)
			require.Empty(t, p.unknown, owner)
		}
	})
}

func TestOwnerOutlivesTheStateFileAndItsPath(t *testing.T) {
	withRuntime(t, func(t *testing.T, fake *fakecri.Server) {
		t.Helper()
		dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
		require.NoError(t, os.Symlink(dir, link))
		p := startProgram(t, fake, dir, "")
		web := p.start()
		p.stop()

		p = startProgram(t, fake, link, "")
		p.run(time.Minute)
		require.Equal(t, 1, countCalls(fake, "StartContainer"))
		p.stop()

		renamed := newProgram(t, fake, runtime.Options{Owner: "other"})
		_, err := podworkers.Open(t.Context(), podworkers.Config{Runtime: renamed.client, RootDir: dir})
		require.ErrorContains(t, err, `the client has "other"`)
		renamed.stop()

		require.NoError(t, os.Remove(filepath.Join(dir, "state.db")))
		p = startProgram(t, fake, dir+"/", "")
		p.run(time.Minute)
		require.Equal(t, map[types.UID]bool{web.UID: true}, p.unknown)
	})
}

// Such a PLEG never lists the program's pods.
func TestPLEGOnAnotherClientRestartsNothing(t *testing.T) {
	withRuntime(t, func(t *testing.T, fake *fakecri.Server) {
		t.Helper()
		p, other := startProgram(t, fake, t.TempDir(), ""), newProgram(t, fake, runtime.Options{})
		p.pleg = other.pleg
		web := p.start()
		p.run(3 * time.Minute)
		require.Equal(t, 1, countCalls(fake, "StartContainer"))
		require.NoError(t, fake.Exit(runningContainers(fake, web.UID)[0].ID, 1, "Error"))
		p.run(2 * time.Minute)
		require.Len(t, runningContainers(fake, web.UID), 1)
	})
}

func TestInvalidOwnersAreRefused(t *testing.T) {
	for _, owner := range []string{"true", "example.com/agent"} {
		client := runtime.New(runtime.Options{RuntimeEndpoint: "fake", Owner: owner})
		_, err := podworkers.Open(t.Context(), podworkers.Config{Runtime: client, RootDir: t.TempDir()})
		require.ErrorContains(t, err, "as Options.Owner")
		require.ErrorContains(t, client.Run(t.Context()), "as Options.Owner")
	}
}

// The wrapper of the second build hides Adopt, so its client cannot see the first build's pod.
func TestInvisiblePodIsNotStartedTwice(t *testing.T) {
	withRuntime(t, func(t *testing.T, fake *fakecri.Server) {
		t.Helper()
		dir, old, sink := t.TempDir(), newProgram(t, fake, runtime.Options{}), &eventSink{}
		web := old.open(podworkers.Config{RootDir: dir, Runtime: beforeOwners{old.client}}).start()
		old.stop()
		p := newProgram(t, fake, runtime.Options{Owner: "mine"})
		p.open(podworkers.Config{RootDir: dir, Runtime: beforeOwners{p.client}, Sink: sink}).run(time.Minute)
		require.Len(t, runningContainers(fake, web.UID), 1)
		require.Contains(t, sink.take(), "call Client.Adopt")
	})
}
