package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// injectFaults adds faults of all kinds, a different mix for each seed.
func (f *liveAgent) injectFaults(random *rand.Rand) {
	rpcs := []string{
		"RunPodSandbox", "CreateContainer", "StartContainer", "StopContainer", "StopPodSandbox", "RemoveContainer", "RemovePodSandbox",
		"ListPodSandbox", "ListContainers", "ContainerStatus", "PodSandboxStatus", "ImageStatus", "Event",
	}
	modes := []fakecri.Mode{fakecri.FailBefore, fakecri.FailAfter, fakecri.Late, fakecri.HangBefore, fakecri.HangAfter, fakecri.Slow}
	for _, rpc := range rpcs {
		for range 3 {
			fault := fakecri.Fault{
				RPC: rpc, Mode: modes[random.IntN(len(modes))], Nth: 1 + random.IntN(20), Times: 1 + random.IntN(3),
				Delay: time.Duration(random.IntN(1500)) * time.Millisecond,
			}
			if rpc == "Event" {
				fault.Mode = fakecri.FailBefore
			}
			f.cri.Inject(fault)
		}
	}
}

// Many different pods run through runtime faults and agent restarts. Eventually all reach their expected state, and no
// container has run twice.
func TestManyPodsConvergeUnderFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("it waits for restarts and back-offs in real time")
	}
	for _, seed := range []uint64{1, 2} {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			f, random := newLiveAgent(t), rand.New(rand.NewPCG(seed, 0))
			want := map[string]string{}
			for i := range 5 {
				for _, p := range samplePods() {
					p.Name = fmt.Sprintf(p.Name, i)
					want[p.Name] = "app:1"
					f.write(p)
				}
			}
			f.start()
			for range 4 {
				f.injectFaults(random)
				time.Sleep(time.Duration(1000+random.IntN(2000)) * time.Millisecond)
				f.stop()
				f.start()
			}
			// Delete some pods and update others while the agent is busy.
			for i, p := range samplePods() {
				name := fmt.Sprintf(p.Name, 0)
				require.NoError(t, os.Remove(filepath.Join(f.manifests, name+".yaml")))
				delete(want, name)
				if expectedPhase(p.Name) == corev1.PodRunning && i%2 == 0 {
					p.Name = fmt.Sprintf(p.Name, 1)
					p.Spec.Containers[0].Image = "app:2"
					want[p.Name] = "app:2"
					f.write(p)
				}
			}
			f.injectFaults(random)
			time.Sleep(3 * time.Second)
			f.cri.ClearFaults()
			f.eventually("all pods have converged", func() string { return f.statusMismatch(want) })
			f.checkInvariants()
			f.stop()

			// A restarted agent changes nothing.
			started := len(f.cri.Calls())
			f.start()
			f.eventually("all pods have converged", func() string { return f.statusMismatch(want) })
			time.Sleep(3 * time.Second)
			for _, c := range f.cri.Calls()[started:] {
				require.NotContains(t, []string{"RunPodSandbox", "CreateContainer", "StartContainer", "StopContainer", "StopPodSandbox"}, c.RPC, c.Pod)
			}
			for name := range want {
				require.NoError(t, os.Remove(filepath.Join(f.manifests, name+".yaml")))
			}
			f.eventually("all pods are removed", func() string { return f.statusMismatch(nil) + f.cri.Snapshot().String() })
			f.checkInvariants()
			f.stop()
			left, err := os.ReadDir(filepath.Join(f.cfg.RootDirectory, "pods"))
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}

// A second agent on the same root directory fails to start, without disturbing the first.
func TestSecondAgent(t *testing.T) {
	f := newLiveAgent(t)
	f.write(newPod("plain-0"))
	f.start()
	defer f.stop()
	f.eventually("the pod runs", func() string { return f.statusMismatch(map[string]string{"plain-0": "app:1"}) })
	_, err := New(f.cfg, "v0")
	require.ErrorContains(t, err, strconv.Itoa(os.Getpid()))
	require.Empty(t, f.statusMismatch(map[string]string{"plain-0": "app:1"}))
	text, err := json.Marshal(f.a.Status(context.Background()))
	require.NoError(t, err)
	require.Contains(t, string(text), `"sources":[{"name":"file"`)
}

// The first response after a restart lists all stored pods.
func TestFirstResponseListsStoredPods(t *testing.T) {
	needs.Long(t)
	f, want := newLiveAgent(t), map[string]string{}
	for i := range 20 {
		p := newPod(fmt.Sprintf("plain-%d", i))
		want[p.Name] = "app:1"
		f.write(p)
	}
	f.start()
	f.eventually("all pods run", func() string { return f.statusMismatch(want) })
	f.stop()
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(f.cfg.RunDirectory, SocketName))
	}}}
	t.Cleanup(client.CloseIdleConnections)
	first := make(chan int, 1)
	go func() {
		for {
			resp, err := client.Get("http://agent/pods")
			if err != nil {
				continue // not listening yet
			}
			var list corev1.PodList
			err = errors.Join(json.NewDecoder(resp.Body).Decode(&list), resp.Body.Close())
			if err != nil {
				first <- -1
				return
			}
			first <- len(list.Items)
			return
		}
	}()
	f.start()
	require.Equal(t, len(want), <-first)
	f.stop()
}
