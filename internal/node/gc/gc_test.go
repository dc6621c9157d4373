package gc

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

func newSandbox(id string, attempt uint32, ready bool) pod.Sandbox {
	return pod.Sandbox{ID: id, Attempt: attempt, Ready: ready}
}

func ctr(id, name, sandbox string, attempt uint32, state pod.State) pod.Container {
	return pod.Container{ID: id, Name: name, SandboxID: sandbox, Attempt: attempt, State: state}
}

func all(types.UID) bool { return true }

func TestVictims(t *testing.T) {
	for name, tc := range map[string]struct {
		pod    pod.Observation
		expect Garbage
	}{
		"the last exited container of each name is kept": {
			pod: pod.Observation{
				Sandboxes: []pod.Sandbox{newSandbox("s", 0, true)},
				Containers: []pod.Container{
					ctr("a0", "a", "s", 0, pod.StateExited), ctr("a1", "a", "s", 1, pod.StateExited),
					ctr("a2", "a", "s", 2, pod.StateRunning), ctr("b0", "b", "s", 0, pod.StateExited),
				},
			},
			expect: Garbage{Containers: []string{"a0"}},
		},
		"possibly running containers are kept": {
			pod: pod.Observation{
				Sandboxes: []pod.Sandbox{newSandbox("s", 0, true)},
				Containers: []pod.Container{
					ctr("a0", "a", "s", 0, pod.StateUnknown), ctr("a1", "a", "s", 1, pod.StateRunning), ctr("b0", "b", "s", 0, pod.StateCreated),
				},
			},
		},
		"a superseded created container is removed": {
			pod: pod.Observation{
				Sandboxes:  []pod.Sandbox{newSandbox("s", 0, true)},
				Containers: []pod.Container{ctr("a0", "a", "s", 0, pod.StateCreated), ctr("a1", "a", "s", 1, pod.StateRunning)},
			},
			expect: Garbage{Containers: []string{"a0"}},
		},
		"an empty old sandbox is removed, the newest is kept": {
			pod: pod.Observation{
				Sandboxes:  []pod.Sandbox{newSandbox("s0", 0, false), newSandbox("s1", 1, false), newSandbox("s2", 2, false)},
				Containers: []pod.Container{ctr("a0", "a", "s0", 0, pod.StateExited)},
			},
			expect: Garbage{Sandboxes: []string{"s1"}},
		},
		"a sandbox is removed with its last container": {
			pod: pod.Observation{
				Sandboxes:  []pod.Sandbox{newSandbox("s0", 0, false), newSandbox("s1", 1, true)},
				Containers: []pod.Container{ctr("a0", "a", "s0", 0, pod.StateExited), ctr("a1", "a", "s1", 1, pod.StateExited)},
			},
			expect: Garbage{Containers: []string{"a0"}, Sandboxes: []string{"s0"}},
		},
		"a sandbox that is ready is not garbage": {
			pod: pod.Observation{Sandboxes: []pod.Sandbox{newSandbox("s0", 0, true), newSandbox("s1", 1, true)}},
		},
		"empty pod": {},
		"all containers running": {
			pod: pod.Observation{
				Sandboxes:  []pod.Sandbox{newSandbox("s", 0, true)},
				Containers: []pod.Container{ctr("a0", "a", "s", 0, pod.StateRunning), ctr("b0", "b", "s", 0, pod.StateRunning)},
			},
		},
		"a single exited container is kept": {
			pod: pod.Observation{
				Sandboxes:  []pod.Sandbox{newSandbox("s", 0, true)},
				Containers: []pod.Container{ctr("a0", "a", "s", 0, pod.StateExited)},
			},
		},
		"the oldest exited containers are removed first": {
			pod: pod.Observation{
				Sandboxes: []pod.Sandbox{newSandbox("s", 0, true)},
				Containers: []pod.Container{
					ctr("a2", "a", "s", 2, pod.StateExited), ctr("a0", "a", "s", 0, pod.StateExited),
					ctr("a3", "a", "s", 3, pod.StateExited), ctr("a1", "a", "s", 1, pod.StateExited),
				},
			},
			expect: Garbage{Containers: []string{"a0", "a1", "a2"}},
		},
		"the limit is per container name": {
			pod: pod.Observation{
				Sandboxes: []pod.Sandbox{newSandbox("s", 0, true)},
				Containers: []pod.Container{
					ctr("a0", "a", "s", 0, pod.StateExited), ctr("a1", "a", "s", 1, pod.StateExited),
					ctr("b0", "b", "s", 0, pod.StateExited), ctr("b1", "b", "s", 1, pod.StateExited),
				},
			},
			expect: Garbage{Containers: []string{"a0", "b0"}},
		},
		"the newest container is created but not started": {
			pod: pod.Observation{
				Sandboxes:  []pod.Sandbox{newSandbox("s", 0, true)},
				Containers: []pod.Container{ctr("a0", "a", "s", 0, pod.StateExited), ctr("a1", "a", "s", 1, pod.StateCreated)},
			},
		},
		"a dead sandbox stays while a container in it may run": {
			pod: pod.Observation{
				Sandboxes: []pod.Sandbox{newSandbox("s0", 0, false), newSandbox("s1", 1, true)},
				Containers: []pod.Container{
					ctr("a0", "a", "s0", 0, pod.StateUnknown), ctr("b0", "b", "s0", 0, pod.StateRunning), ctr("a1", "a", "s1", 1, pod.StateRunning),
				},
			},
		},
		"the only sandbox is kept even if stopped and empty": {
			pod: pod.Observation{Sandboxes: []pod.Sandbox{newSandbox("s0", 0, false)}},
		},
		"sandboxes with the same attempt": {
			pod:    pod.Observation{Sandboxes: []pod.Sandbox{newSandbox("s0", 1, false), newSandbox("s1", 1, false)}},
			expect: Garbage{Sandboxes: []string{"s0"}},
		},
		"the sandbox of a retained container is kept": {
			pod: pod.Observation{
				Sandboxes:  []pod.Sandbox{newSandbox("s0", 0, false), newSandbox("s1", 1, true)},
				Containers: []pod.Container{ctr("a0", "a", "s0", 0, pod.StateExited), ctr("b1", "b", "s1", 0, pod.StateRunning)},
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			tc.pod.Sort()
			pods := map[types.UID]pod.Observation{"u": tc.pod}
			require.Equal(t, tc.expect, Victims(pods, all, nil))
			require.Empty(t, Victims(pods, func(types.UID) bool { return false }, all), "a pod without a worker is left alone")
		})
	}
}

// Under disk pressure, all dead containers of a completed pod are removed, and no others.
func TestVictimsOfCompletedPod(t *testing.T) {
	o := pod.Observation{
		Sandboxes: []pod.Sandbox{newSandbox("s0", 0, false), newSandbox("s1", 1, false)},
		Containers: []pod.Container{
			ctr("a0", "a", "s0", 0, pod.StateExited), ctr("b0", "b", "s1", 0, pod.StateExited), ctr("c0", "c", "s1", 0, pod.StateUnknown),
		},
	}
	o.Sort()
	pods := map[types.UID]pod.Observation{"u1": o, "u2": o}
	completed := func(uid types.UID) bool { return uid == "u1" }
	require.Equal(t, Garbage{Containers: []string{"a0", "b0"}, Sandboxes: []string{"s0"}}, Victims(pods, all, completed))
}

type fakeRuntime struct {
	pods    map[types.UID]pod.Observation
	removed []string
	fail    string
}

func (f *fakeRuntime) ListPods(context.Context) (map[types.UID]pod.Observation, error) {
	return f.pods, nil
}

func (f *fakeRuntime) RemoveContainer(_ context.Context, id string) error {
	f.removed = append(f.removed, id)
	if id == f.fail {
		return errors.New("cannot remove " + id)
	}
	return nil
}

func (f *fakeRuntime) RemoveSandbox(ctx context.Context, id string) error {
	return f.RemoveContainer(ctx, id)
}

func TestCollectContinuesAfterFailure(t *testing.T) {
	o := pod.Observation{
		Sandboxes:  []pod.Sandbox{newSandbox("s0", 0, false), newSandbox("s1", 1, true)},
		Containers: []pod.Container{ctr("a0", "a", "s0", 0, pod.StateExited), ctr("a1", "a", "s1", 1, pod.StateExited)},
	}
	o.Sort()
	rt := &fakeRuntime{pods: map[types.UID]pod.Observation{"u": o}, fail: "a0"}
	logs, links := t.TempDir(), t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(logs, "0.log"), nil, 0o600))
	require.NoError(t, os.Symlink(filepath.Join(logs, "0.log"), filepath.Join(links, "good.log")))
	require.NoError(t, os.Symlink(filepath.Join(logs, "1.log"), filepath.Join(links, "dead.log")))
	require.NoError(t, os.Symlink("/nowhere/1.log", filepath.Join(links, "foreign.log")))
	c := Collector{Runtime: rt, HasWorker: all, PodLogsDir: logs, LinksDir: links}
	require.ErrorContains(t, c.Collect(t.Context()), "cannot remove a0")
	require.Equal(t, []string{"a0", "s0"}, rt.removed)
	left, err := os.ReadDir(links)
	require.NoError(t, err)
	require.Len(t, left, 2, "only dangling links into the pod log directory are removed")
}
