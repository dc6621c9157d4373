package agent

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// The scenarios correspond to those of the kubelet's pod cleanup.
func TestHousekeeping(t *testing.T) {
	needs.Long(t)
	for _, c := range []struct {
		name string
		test func(s *testAgent)
	}{
		{"deleted pod gets its full grace period", func(s *testAgent) {
			s.send("file", newPod("a"))
			s.send("file")
			s.advance(time.Minute)
			require.Equal(s, []int64{20}, s.stopTimeouts("a"))
			require.Empty(s, s.a.Pods(s.Context()).Items)
		}},
		{"terminating pod is not stopped again", func(s *testAgent) {
			s.send("file", podIgnoringTerm("a"))
			for range 5 {
				s.send("file")
			}
			s.advance(time.Minute)
			require.Equal(s, []int64{20}, s.stopTimeouts("a"))
			require.Equal(s, 1, s.eventCounts("a")["Killing"])
		}},
		{"termination escalates when stop calls fail", func(s *testAgent) {
			s.send("file", newPod("a"))
			s.cri.Inject(fakecri.Fault{RPC: "StopContainer", Times: 40})
			s.send("file")
			s.advance(10 * time.Minute)
			require.Empty(s, s.running())
			require.Empty(s, s.a.Pods(s.Context()).Items)
		}},
		{"unstarted pod without a sandbox is removed", func(s *testAgent) {
			s.cri.Inject(fakecri.Fault{RPC: "RunPodSandbox", Times: -1})
			s.send("file", newPod("a"))
			s.advance(time.Minute)
			s.send("file")
			s.advance(time.Minute)
			require.Empty(s, s.a.Pods(s.Context()).Items)
			instances, err := s.a.store.All()
			require.NoError(s, err)
			require.Empty(s, instances)
		}},
		{"pod with a missing image is removed with its sandbox", func(s *testAgent) {
			s.cri.Inject(fakecri.Fault{RPC: "PullImage", Times: -1})
			s.send("file", newPod("a"))
			s.advance(time.Minute)
			require.Len(s, s.cri.Snapshot().Sandboxes, 1)
			s.send("file")
			s.advance(time.Minute)
			require.Empty(s, s.cri.Snapshot().Sandboxes)
		}},
		{"pod that reuses a terminating pod's UID starts after it", func(s *testAgent) {
			p := editedPod(podIgnoringTerm("a"), func(p *corev1.Pod) { p.UID = "fixed" })
			s.send("file", p)
			s.send("file")
			s.send("file", p)
			s.advance(10 * time.Second)
			require.Len(s, s.calls("RunPodSandbox", "a"), 1)
			s.advance(15 * time.Second)
			require.Equal(s, []string{"a main"}, s.running())
			require.EqualValues(s, "fixed", s.uid("a"))
			require.False(s, s.calls("RunPodSandbox", "a")[1].Began.Before(s.calls("RemovePodSandbox", "a")[0].Ended))
		}},
		{"pod that reuses a UID starts as soon as its predecessor finishes", func(s *testAgent) {
			s.send("file", podIgnoringTerm("a"))
			s.send("file")
			s.advance(5 * time.Second)
			s.send("file", newPod("a"))
			s.advance(20 * time.Second)
			ended, began := s.calls("RemovePodSandbox", "a")[0].Ended, s.calls("RunPodSandbox", "a")[1].Began
			require.Less(s, began.Sub(ended), time.Second)
		}},
		{"desired pod that vanished from the runtime is recreated", func(s *testAgent) {
			s.send("file", newPod("a"))
			uid := s.uid("a")
			s.cri.Wipe()
			s.advance(2 * time.Minute)
			require.Equal(s, []string{"a main"}, s.running())
			require.Equal(s, uid, s.uid("a"))
			require.EqualValues(s, 1, s.getPod("a").Status.ContainerStatuses[0].RestartCount, "INV-11: the restart count must not reset")
		}},
		{"deleted pod that vanished from the runtime is forgotten", func(s *testAgent) {
			s.send("file", newPod("a"))
			s.cri.Wipe()
			s.send("file")
			s.advance(time.Minute)
			require.Empty(s, s.a.Pods(s.Context()).Items)
		}},
		{"terminal pod is kept until it is deleted", func(s *testAgent) {
			p := editedPod(newPod("a"), func(p *corev1.Pod) {
				p.Spec.RestartPolicy = corev1.RestartPolicyNever
				p.Spec.Containers[0].Command = []string{"true"}
			})
			s.send("file", p)
			s.advance(time.Hour)
			s.restart()
			s.send("file", p)
			s.advance(time.Hour)
			require.Equal(s, corev1.PodSucceeded, s.getPod("a").Status.Phase)
			require.Len(s, s.calls("StartContainer", "a"), 1)
			s.send("file")
			s.advance(time.Minute)
			require.Empty(s, s.a.Pods(s.Context()).Items)
		}},
		{"termination resumes after an agent restart with the remaining grace period", func(s *testAgent) {
			s.send("file", podIgnoringTerm("a"))
			s.send("file")
			s.advance(3 * time.Second)
			s.restart() // the agent stops within ten seconds
			s.advance(30 * time.Second)
			require.Empty(s, s.running())
			require.Equal(s, 2, len(s.stopTimeouts("a")))
			require.LessOrEqual(s, s.stopTimeouts("a")[1], int64(17))
		}},
		{"only orphaned pod directories are removed", func(s *testAgent) {
			s.send("file", newPod("a"))
			s.settle()
			kept, orphaned := s.a.components.Volumes.PodDir(s.uid("a")), s.a.components.Volumes.PodDir("orphaned-uid")
			require.NoError(s, os.MkdirAll(filepath.Join(orphaned, "volumes"), 0o700))
			s.advance(15 * time.Second)
			require.NoDirExists(s, orphaned)
			require.DirExists(s, kept)
		}},
	} {
		t.Run(c.name, func(t *testing.T) { withAgent(t, fakecri.Options{}, fileSource, c.test) })
	}
}

// Nothing is cleaned up before all sources have synced.
func TestHousekeepingWaits(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileAndHTTPSources, func(s *testAgent) {
		orphaned := s.a.components.Volumes.PodDir("orphaned-uid")
		require.NoError(s, os.MkdirAll(orphaned, 0o700))
		s.send("file")
		s.advance(time.Hour)
		require.DirExists(s, orphaned)
		s.send("http")
		s.advance(15 * time.Second)
		require.NoDirExists(s, orphaned)
	})
}

// Without a runtime, the agent starts and reports that it is waiting. Pods start once the runtime is available.
func TestWithoutRuntime(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.stop()
		s.cri.Crash()
		s.start()
		s.send("file", newPod("a"))
		p := s.getPod("a")
		require.Equal(s, corev1.PodPending, p.Status.Phase)
		require.Equal(s, "RuntimeNotReady", p.Status.Reason)
		s.advance(10 * time.Minute)
		failed := map[string]string{}
		for _, c := range s.a.Checks(context.Background()) {
			if c.Err != nil {
				failed[c.Name] = c.Err.Error()
			}
		}
		require.Contains(s, failed["runtime"], "waiting for the container runtime at memory: ")
		require.Contains(s, failed["network"], "unknown while the runtime is unreachable")
		require.Contains(s, failed["pleg"], "pleg has not listed the pods yet")
		require.Len(s, failed, 3)
		require.NotEmpty(s, s.a.Status(context.Background()).Runtime.Problem)
		require.NoError(s, s.a.Live())
		require.NoError(s, s.cri.Resume())
		s.advance(15 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
		for _, c := range s.a.Checks(context.Background()) {
			require.NoError(s, c.Err, c.Name)
		}
		st := s.a.Status(context.Background())
		require.Empty(s, st.Runtime.Problem)
		require.Equal(s, "pod cgroups are disabled: cgroupsPerQOS is false", st.Cgroups.Problem, "the test agent has cgroups disabled")
		require.Equal(s, s.a.components.NodeInfo.Capacity, st.Capacity)
		require.Equal(s, int64(s.a.cfg.MaxPods), st.Allocatable.Pods().Value())
		require.NotContains(s, s.a.components.NodeInfo.Allocatable, corev1.ResourcePods, "the response is a copy")
	})
}

// Running containers survive a runtime restart, and exits during the outage are detected soon after.
func TestRuntimeRestarts(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"), newPod("b"))
		s.advance(time.Minute)
		before := countMutatingCalls(s)
		s.cri.Crash()
		s.advance(10 * time.Minute)
		require.Equal(s, corev1.PodRunning, s.getPod("a").Status.Phase, "an outage does not change the phase")
		require.NoError(s, s.cri.Resume())
		s.advance(time.Minute)
		require.Equal(s, before, countMutatingCalls(s))

		s.cri.Crash()
		require.NoError(s, s.cri.ExitNamed(fakecri.ContainerKey{UID: string(s.uid("a")), Name: "main"}, 3, ""))
		s.advance(time.Minute)
		require.NoError(s, s.cri.Resume())
		s.advance(15 * time.Second)
		require.Equal(s, []string{"a main", "b main"}, s.running())
		require.EqualValues(s, 3, s.getPod("a").Status.ContainerStatuses[0].LastTerminationState.Terminated.ExitCode)
	})
}

// After a reboot, every pod gets exactly one new sandbox, and its init containers run again.
func TestReboot(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		p := editedPod(newPod("a"), func(p *corev1.Pod) {
			p.Spec.InitContainers = []corev1.Container{{Name: "first", Image: "app:1", Command: succeedSoon()}}
		})
		s.send("file", p)
		s.advance(time.Minute) // an exit at the very instant of an inspection is found only by the next relist
		require.Equal(s, []string{"a main"}, s.running())
		uid := s.uid("a")
		s.stop()
		s.cri.Reboot()
		require.NoError(s, s.cri.Resume())
		s.start()
		s.send("file", p)
		s.advance(time.Minute)
		require.Equal(s, uid, s.uid("a"))
		require.Equal(s, []string{"a main"}, s.running())
		require.Len(s, s.calls("RunPodSandbox", "a"), 2)
		require.Equal(s, 2, s.cri.TotalStarts(fakecri.ContainerKey{UID: string(uid), Name: "first"}))
		require.EqualValues(s, 1, s.getPod("a").Status.ContainerStatuses[0].RestartCount)
	})
}

// An unusable state file is left untouched, and the error explains why it is unusable.
func TestUnusableStateFile(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		_, err := New(s.cfg, "v0")
		locked := &store.LockedError{}
		require.ErrorAs(s, err, &locked)
		require.Equal(s, os.Getpid(), locked.PID)

		s.send("file", newPod("a"))
		s.stop()
		path := filepath.Join(s.cfg.RootDirectory, stateFile)
		setFormat(s, path, "99")
		_, err = New(s.cfg, "v0")
		newer := &store.NewerFormatError{}
		require.ErrorAs(s, err, &newer)
		require.Equal(s, 99, newer.Format)
		require.Equal(s, []string{"a main"}, s.running(), "the pods are left alone")

		setFormat(s, path, "1")
		s.start()
		s.send("file", newPod("a"))
		require.Len(s, s.calls("StartContainer", "a"), 1)

		// A damaged file is moved aside and reported, and the pods are adopted.
		s.stop()
		require.NoError(s, os.Truncate(path, 4096))
		s.start()
		s.send("file", newPod("a"))
		s.advance(time.Minute)
		require.Len(s, s.calls("StartContainer", "a"), 1)
		require.Equal(s, 1, s.eventCounts("a")["Adopted"])
		backups, err := filepath.Glob(path + ".*")
		require.NoError(s, err)
		require.Len(s, backups, 1)
	})
}

func setFormat(s *testAgent, path, format string) {
	s.Helper()
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(s, err)
	require.NoError(s, db.Update(func(tx *bbolt.Tx) error { return tx.Bucket([]byte("meta")).Put([]byte("format"), []byte(format)) }))
	require.NoError(s, db.Close())
}
