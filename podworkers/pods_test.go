package podworkers_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// withDefaults runs a test under synctest. Each call of open starts workers with the default dependencies.
func withDefaults(t *testing.T, test func(t *testing.T, fake *fakecri.Server, open func(dir string) *podworkers.Workers)) {
	t.Helper()
	withRuntime(t, func(t *testing.T, fake *fakecri.Server) {
		t.Helper()
		client := runtime.New(runtime.Options{RuntimeEndpoint: "fake", Dialer: fake.Bufconn(), Node: convert.Node{PodLogsDir: t.TempDir()}})
		go func() { check(client.Run(t.Context())) }()
		test(t, fake, func(dir string) *podworkers.Workers {
			workers, err := podworkers.Open(t.Context(), podworkers.Config{Runtime: client, RootDir: dir})
			require.NoError(t, err)
			return workers
		})
	})
}

func TestDefaultStoreResumesPods(t *testing.T) {
	withDefaults(t, func(t *testing.T, fake *fakecri.Server, open func(string) *podworkers.Workers) {
		t.Helper()
		p, dir := crashOnce(), t.TempDir()
		c := &p.Spec.Containers[0]
		c.Command = []string{"sleep", "3600"}
		c.Lifecycle = &corev1.Lifecycle{PostStart: &corev1.LifecycleHandler{Exec: &corev1.ExecAction{Command: []string{"touch", "/ready"}}}}
		workers := open(dir)
		require.NoError(t, workers.UpdatePod(p))
		time.Sleep(5 * time.Second)
		workers.Stop(t.Context())

		workers = open(dir)
		synctest.Wait()
		reports, _ := workers.TakeReports()
		require.True(t, reports[0].Status.ContainerStatuses[0].Ready, "the hook ran, and the probe's result was stored")
		require.NoError(t, workers.UpdatePod(p))
		time.Sleep(time.Second)
		require.Equal(t, 1, countCalls(fake, "StartContainer"))

		p.DeletionTimestamp = new(metav1.Now())
		require.NoError(t, workers.UpdatePod(p))
		workers.Stop(t.Context())
		workers = open(dir) // the deletion is stored
		time.Sleep(time.Minute)
		_, finished := workers.TakeReports()
		require.Equal(t, []types.UID{p.UID}, finished)
		workers.Forget(p.UID)
		workers.Stop(t.Context())

		workers = open(dir)
		defer workers.Stop(t.Context())
		require.Empty(t, workers.UIDs())
	})
}

func TestUpdatePodRejectsWhatItCannotApply(t *testing.T) {
	withDefaults(t, func(t *testing.T, _ *fakecri.Server, open func(string) *podworkers.Workers) {
		t.Helper()
		workers, running := open(t.TempDir()), crashOnce()
		defer workers.Stop(t.Context())
		require.NoError(t, workers.UpdatePod(running))
		for want, edit := range map[string]func(*corev1.Pod){
			`metadata.uid: ""`:                     func(p *corev1.Pod) { p.UID = "" },
			`metadata.uid: "../x"`:                 func(p *corev1.Pod) { p.UID = "../x" },
			"spec.containers[0].image: Required":   func(p *corev1.Pod) { p.Spec.Containers[0].Image = "" },
			"spec.volumes[0].image: not supported": func(p *corev1.Pod) { p.Spec.Volumes[0].Image = &corev1.ImageVolumeSource{Reference: "a"} },
			"container main: resources.limits[example.com/gpu]": func(p *corev1.Pod) {
				p.Spec.Containers[0].Resources.Limits = corev1.ResourceList{"example.com/gpu": resource.MustParse("1")}
			},
		} {
			p := running.DeepCopy()
			p.Spec.HostNetwork = true // nobody should delete a running pod for an invalid one
			edit(p)
			err := workers.UpdatePod(p)
			require.ErrorContains(t, err, "pod default/web: "+want)
			require.Equal(t, runtime.ClassInvalid, runtime.ClassOf(err))
		}
		replaced := running.DeepCopy()
		replaced.Spec.HostNetwork = true
		require.ErrorIs(t, workers.UpdatePod(replaced), podworkers.ErrNeedsNewPod)
		workers.Dispatch(running.UID, podworkers.Update{Stop: &podworkers.StopRequest{Delete: true}})
		for _, p := range []*corev1.Pod{running, replaced} {
			require.ErrorIs(t, workers.UpdatePod(p), podworkers.ErrPodDeleting)
		}
	})
}

func TestOpenNamesMissingFields(t *testing.T) {
	for want, config := range map[string]podworkers.Config{
		"Config.Runtime is required":              {},
		"Config.RootDir must be an absolute path": {Runtime: newTestRuntime(t)},
		"Volumes and Messages are required":       {Runtime: newTestRuntime(t), RootDir: t.TempDir()},
	} {
		_, err := podworkers.Open(t.Context(), config)
		require.ErrorContains(t, err, want)
	}
}

func sleeper(edit func(*corev1.PodSpec)) *corev1.Pod {
	p := crashOnce()
	p.Spec.Containers[0].Command, p.Spec.Containers[0].ReadinessProbe = []string{"sleep", "3600"}, nil
	edit(&p.Spec)
	return p
}

// update returns the pod's report one second later.
func update(t *testing.T, workers *podworkers.Workers, p *corev1.Pod) podworkers.Report {
	t.Helper()
	require.NoError(t, workers.UpdatePod(p))
	time.Sleep(time.Second)
	reports, _ := workers.TakeReports()
	require.Len(t, reports, 1)
	return reports[0]
}

func TestPodsAreAdoptedAfterTheStateFileIsDamaged(t *testing.T) {
	withDefaults(t, func(t *testing.T, fake *fakecri.Server, open func(string) *podworkers.Workers) {
		t.Helper()
		listen := func(s *corev1.PodSpec) {
			s.HostNetwork, s.Containers[0].Ports = true, []corev1.ContainerPort{{ContainerPort: 8080, HostPort: 8080}}
		}
		dir, server, other := t.TempDir(), sleeper(listen), sleeper(func(*corev1.PodSpec) {})
		workers := open(dir)
		update(t, workers, server)
		update(t, workers, other)
		workers.Stop(t.Context())
		require.NoError(t, os.WriteFile(filepath.Join(dir, "state.db"), bytes.Repeat([]byte("x"), 1<<16), 0o600))

		workers = open(dir)
		defer workers.Stop(t.Context())
		require.Equal(t, corev1.PodRunning, update(t, workers, server).Status.Phase)
		require.Contains(t, fmt.Sprint(update(t, workers, sleeper(listen)).Waits), "HostPortConflict")
		other.DeletionTimestamp = new(metav1.Now())
		require.NoError(t, workers.UpdatePod(other))
		time.Sleep(time.Minute)
		require.Len(t, fake.Snapshot().Sandboxes, 1)
		require.Equal(t, 2, countCalls(fake, "StartContainer"))
	})
}

// A dead sandbox keeps its port mappings until it is stopped. Only the stored state reserves its ports.
func TestResumedTerminatingPodKeepsItsHostPort(t *testing.T) {
	withDefaults(t, func(t *testing.T, fake *fakecri.Server, open func(string) *podworkers.Workers) {
		t.Helper()
		listen := func(s *corev1.PodSpec) {
			s.HostNetwork, s.Containers[0].Ports = true, []corev1.ContainerPort{{ContainerPort: 8080, HostPort: 8080}}
		}
		dir, first := t.TempDir(), sleeper(listen)
		workers := open(dir)
		update(t, workers, first)
		fake.Inject(fakecri.Fault{UID: string(first.UID), Mode: fakecri.HangBefore, Times: -1})
		first.DeletionTimestamp = new(metav1.Now())
		require.NoError(t, workers.UpdatePod(first))
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		workers.Stop(ctx)
		require.NoError(t, fake.KillSandbox(fake.Snapshot().Sandboxes[0].ID))

		workers = open(dir)
		defer workers.Stop(ctx)
		require.NoError(t, workers.UpdatePod(sleeper(listen)))
		time.Sleep(5 * time.Second)
		require.Equal(t, 1, countCalls(fake, "RunPodSandbox"))

		fake.ClearFaults()
		time.Sleep(5 * time.Minute)
		require.Equal(t, 2, countCalls(fake, "RunPodSandbox"))
	})
}

func TestPodThatChangedWhileItsStateWasLostStartsAgain(t *testing.T) {
	withDefaults(t, func(t *testing.T, fake *fakecri.Server, open func(string) *podworkers.Workers) {
		t.Helper()
		dir, p := t.TempDir(), sleeper(func(*corev1.PodSpec) {})
		workers := open(dir)
		update(t, workers, p)
		workers.Stop(t.Context())
		require.NoError(t, os.Remove(filepath.Join(dir, "state.db")))

		p.Spec.Hostname = "renamed"
		for range 2 { // and only once
			workers = open(dir)
			require.NoError(t, workers.UpdatePod(p))
			time.Sleep(time.Minute)
			require.Equal(t, 2, countCalls(fake, "RunPodSandbox"))
			require.Equal(t, 2, countCalls(fake, "StartContainer"))
			p.Spec.RestartPolicy = corev1.RestartPolicyAlways // an explicit default changes the hash, but not the pod
			require.NoError(t, workers.UpdatePod(p))
			workers.Stop(t.Context())
		}
		require.Equal(t, 1, fake.MaxRunning(fakecri.ContainerKey{UID: string(p.UID), Name: "main"}))
	})
}

func TestDefaultsReportAnAbsentRuntime(t *testing.T) {
	withRuntime(t, func(t *testing.T, fake *fakecri.Server) {
		t.Helper()
		sink := &eventSink{}
		p := newProgram(t, fake, runtime.Options{}).open(podworkers.Config{RootDir: t.TempDir(), Sink: sink})
		fake.Crash()
		p.start()
		p.run(time.Minute)
		require.Contains(t, sink.take(), "the pod is not synced until a retry succeeds")
	})
}

func TestDefaultsDescribeTheNode(t *testing.T) {
	withDefaults(t, func(t *testing.T, fake *fakecri.Server, open func(string) *podworkers.Workers) {
		t.Helper()
		workers := open(t.TempDir())
		defer workers.Stop(t.Context())
		p := sleeper(func(s *corev1.PodSpec) {
			s.Containers[0].Env = []corev1.EnvVar{
				{Name: "NODE", ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "spec.nodeName"}}},
				{Name: "MEMORY", ValueFrom: &corev1.EnvVarSource{ResourceFieldRef: &corev1.ResourceFieldSelector{Resource: "limits.memory"}}},
				{Name: "DISK", ValueFrom: &corev1.EnvVarSource{ResourceFieldRef: &corev1.ResourceFieldSelector{Resource: "limits.ephemeral-storage"}}},
			}
		})
		env, err := fake.ExecSync(t.Context(), &runtimeapi.ExecSyncRequest{ContainerId: update(t, workers, p).Observed.Containers[0].ID, Cmd: []string{"env"}})
		require.NoError(t, err)
		require.Regexp(t, `NODE=\w`, string(env.GetStdout()))
		require.Regexp(t, `MEMORY=[1-9]`, string(env.GetStdout()))
		require.Regexp(t, `DISK=[1-9]`, string(env.GetStdout()))

		require.NoError(t, workers.UpdatePod(p)) // an unchanged pod causes no sync, so the next report is the only one
		isolated := sleeper(func(s *corev1.PodSpec) { s.RuntimeClassName = new("gvisor") })
		require.Contains(t, fmt.Sprint(update(t, workers, isolated).Waits), `spec.runtimeClassName is "gvisor"`)
	})
}

func TestUpdatePodNeedsTheDefaultStore(t *testing.T) {
	withWorkers(t, func(b *fixture) { require.ErrorContains(b, b.workers.UpdatePod(newPod("p")), "use StartWorker") })
}
