package agent

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// The dump has each pod's checkpoint, planned and in-flight actions and waiting reasons, and no sensitive values.
func TestStateDump(t *testing.T) {
	images := []fakecri.Image{{Ref: "slow:1", PullLatency: time.Hour}}
	withAgent(t, fakecri.Options{Images: images}, fileSource, func(s *testAgent) {
		s.cfg.EnableStateDump = true
		s.restart()
		live := s.a.cfg
		live.StaticPodURL = "https://user:hunter2@host/pods"
		live.StaticPodURLHeader = map[string][]string{"Authorization": {"Bearer hunter2"}}
		s.a.current.Store(live)
		crash := editedPod(newPod("crash"), func(p *corev1.Pod) {
			p.Spec.Containers[0].Command = []string{"sh", "-c", "sleep 1.3; exit 3"}
			p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "PASSWORD", Value: "hunter2"}}
		})
		stuck := editedPod(newPod("stuck"), func(p *corev1.Pod) { p.Spec.Containers[0].Image = "slow:1" })
		s.send("file", crash, stuck)
		s.advance(5 * time.Second)
		state := s.a.Debug().State
		require.NotNil(s, state)
		text, err := json.MarshalIndent(state(s.Context()), "", " ")
		require.NoError(s, err)
		require.NotContains(s, string(text), "hunter2")
		require.Contains(s, string(text), `"REDACTED"`)
		require.NotContains(s, string(text), "PASSWORD")
		var d introspection.Dump
		require.NoError(s, json.Unmarshal(text, &d))
		require.Equal(s, "edge", d.Agent.Node)
		require.True(s, d.Agent.Sources[0].Synced)
		require.EqualValues(s, 110, d.Config.MaxPods)
		require.Empty(s, d.PLEG.Problem)
		require.False(s, d.PLEG.LastRelist.IsZero())
		require.Len(s, d.Pods, 2)

		p := d.Pods[0]
		require.Equal(s, []string{"crash", "shop", "syncing", "file"}, []string{p.Name, p.Namespace, p.Phase, p.Source})
		require.True(s, p.HasWorker)
		require.Equal(s, map[string]string{"main": "app:1"}, p.Images)
		require.Equal(s, "CrashLoopBackOff", p.WaitingReasons[0].Reason)
		require.EqualValues(s, 3, p.Record.Containers["main"].Exit.ExitCode)
		require.Nil(s, p.Record.Status)
		require.True(s, p.InMemory.VolumesReady)
		require.WithinRange(s, p.Plan.WakeAt, time.Now(), time.Now().Add(10*time.Second))
		require.Equal(s, "exited", p.RuntimeStatus.Containers[0].State)
		require.True(s, p.RuntimeStatus.Sandboxes[0].Ready)
		require.NotEmpty(s, p.RuntimeStatus.Sandboxes[0].SpecHash)
		require.NotEmpty(s, p.RuntimeStatus.Containers[0].Hash)

		p = d.Pods[1]
		require.Equal(s, []string{"pull-image main slow:1 attempt=0"}, p.Plan.Background)
		require.Contains(s, p.InFlight.Pulling, "main slow:1")
		require.Empty(s, p.InFlight.Batch)

		// A hung call appears immediately.
		dumped := func() introspection.Dump { return state(s.Context()).(introspection.Dump) }
		s.cri.Inject(fakecri.Fault{RPC: "RunPodSandbox", Mode: fakecri.Slow, Delay: time.Minute})
		s.send("file", crash, stuck, newPod("web"))
		d = dumped()
		require.Equal(s, "web", d.Pods[2].Name)
		require.Contains(s, d.Pods[2].InFlight.Batch, "create-sandbox attempt=0")
		require.False(s, d.Pods[2].InFlight.Since.IsZero())
		s.advance(2 * time.Minute)
		require.Empty(s, dumped().Pods[2].InFlight.Batch)
	})
}

// Only the newest dump files are kept, and only their owner can read them.
func TestWriteState(t *testing.T) {
	run := t.TempDir()
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.cfg.RunDirectory = run
		s.restart()
		_, err := s.a.WriteState(s.Context())
		require.EqualError(s, err, "cannot write the state: set enableStateDump: true in the configuration and restart nodelet")
		require.Nil(s, s.a.Debug().State)
		s.cfg.EnableStateDump = true
		s.restart()
		s.send("file", newPod("web"))
		var newest string
		for range 7 {
			newest, err = s.a.WriteState(s.Context())
			require.NoError(s, err)
			s.advance(time.Second)
		}
		left, err := filepath.Glob(filepath.Join(run, "*"))
		require.NoError(s, err)
		require.Len(s, left, 5)
		require.Equal(s, newest, left[4])
		info, err := os.Stat(newest)
		require.NoError(s, err)
		require.Equal(s, os.FileMode(0o600), info.Mode().Perm())
		text, err := os.ReadFile(newest)
		require.NoError(s, err)
		var d introspection.Dump
		require.NoError(s, json.Unmarshal(text, &d))
		require.Equal(s, "web", d.Pods[0].Name)
	})
}
