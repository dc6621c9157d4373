package agent

import (
	"context"
	"os"
	"path/filepath"
	goruntime "runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// Events and their counts survive an agent restart.
func TestEventsSurviveRestart(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{"file"}, func(s *testAgent) {
		s.send("file", newPod("web"))
		require.Equal(t, 1, s.eventCounts("web")["Started"])
		s.restart()
		s.send("file", newPod("web"))
		require.Equal(t, 1, s.eventCounts("web")["Started"], "an adopted pod is not started again")
		require.Equal(t, 2, s.eventCounts("edge")["Starting"])
		require.Zero(t, s.eventCounts("edge")["Rebooted"])

		s.stop()
		s.a.components.NodeInfo.BootID = "previous-boot"
		require.NoError(t, os.Rename(filepath.Join(s.cfg.RootDirectory, stateFile), filepath.Join(s.cfg.RootDirectory, "kept")))
		s.start()
		require.Equal(t, 1, s.eventCounts("edge")["Starting"], "a new state file starts a new event log")
	})
}

// A reboot causes exactly one event.
func TestRebooted(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{"file"}, func(s *testAgent) {
		require.NoError(t, s.a.store.PutMeta(bootIDKey, []byte("previous-boot")))
		s.restart()
		require.Equal(t, 1, s.eventCounts("edge")["Rebooted"])
		s.restart()
		require.Equal(t, 1, s.eventCounts("edge")["Rebooted"])
	})
}

// The swap warning appears only if Secrets can be swapped to disk.
func TestSwapWarning(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{"file"}, func(s *testAgent) {
		warnIfSecretsCanSwap(s.a.events, 0, false)
		warnIfSecretsCanSwap(s.a.events, 1, true)
		require.Zero(t, s.eventCounts("edge")["PossibleMemoryBackedVolumesOnDisk"])
		warnIfSecretsCanSwap(s.a.events, 1, false)
		require.Equal(t, 1, s.eventCounts("edge")["PossibleMemoryBackedVolumesOnDisk"])
	})
}

// Each reason for which a pod waits causes one event.
func TestWaitEvents(t *testing.T) {
	forever := func(ctx context.Context, p *fakecri.Process) int { <-ctx.Done(); return 0 }
	withAgent(t, fakecri.Options{Programs: map[string]fakecri.Program{"prep": forever}}, []string{"file"}, func(s *testAgent) {
		p := newPod("web")
		p.Spec.InitContainers = []corev1.Container{{Name: "prep", Image: "app:1"}}
		s.send("file", p)
		s.advance(5 * time.Minute)
		require.Equal(t, 1, s.eventCounts("web")["PodInitializing"])
		require.Contains(t, s.events("web"), "PodInitializing Waiting: init container prep has not finished yet")
	})
}

// The node gets an event when it becomes not ready, and another when it recovers.
func TestNodeReadiness(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{}, []string{"file"}, func(s *testAgent) {
		s.advance(time.Minute)
		require.Equal(t, 1, s.eventCounts("edge")["NodeReady"])
		s.cri.Inject(fakecri.Fault{Times: -1})
		s.advance(30 * time.Minute)
		require.Equal(t, 1, s.eventCounts("edge")["NodeNotReady"])
		s.cri.ClearFaults()
		s.advance(10 * time.Minute)
		require.Equal(t, 2, s.eventCounts("edge")["NodeReady"])
		require.Equal(t, 1, s.eventCounts("edge")["NodeNotReady"])
	})
}

// A week of container crashes and agent restarts, after an initial pull failure, does not grow the event log, state
// file, goroutine count or memory.
func TestWeekOfRestarts(t *testing.T) {
	needs.Long(t)
	t.Setenv("TMPDIR", "/dev/shm") // avoids thousands of disk fsyncs, also without a mount namespace
	days := 7
	if testing.Short() {
		days = 1
	}
	crash := func(context.Context, *fakecri.Process) int { return 1 }
	withAgent(t, fakecri.Options{Programs: map[string]fakecri.Program{"crash": crash}, JournalSize: 1000}, []string{"file"}, func(s *testAgent) {
		loop, missingImage := newPod("loop"), newPod("missing-image")
		loop.Spec.Containers[0].Name = "crash"
		missingImage.Spec.Containers[0].Image = "missing:1"
		s.cri.Inject(fakecri.Fault{RPC: "PullImage", Image: "missing:1", Times: -1})
		size := func() int64 {
			info, err := os.Stat(filepath.Join(s.cfg.RootDirectory, stateFile))
			require.NoError(t, err)
			return info.Size()
		}
		heap := func() uint64 {
			goruntime.GC()
			var m goruntime.MemStats
			goruntime.ReadMemStats(&m)
			return m.HeapAlloc
		}
		s.send("file", loop, missingImage)
		s.advance(12 * time.Hour)
		require.Greater(t, s.eventCounts("missing-image")["Failed"], 5)
		sizeBefore, heapBefore, routines := size(), heap(), goruntime.NumGoroutine()
		for range 2*days - 1 {
			s.restart()
			s.send("file", loop)
			s.advance(12 * time.Hour)
		}
		require.LessOrEqual(t, len(s.a.events.List()), 100)
		require.Greater(t, s.eventCounts("loop")["BackOff"], 5, "the events of the last hour are kept")
		require.LessOrEqual(t, size(), 2*sizeBefore)
		require.LessOrEqual(t, heap(), heapBefore+(8<<20))
		require.LessOrEqual(t, goruntime.NumGoroutine(), routines+5)
		require.GreaterOrEqual(t, s.getPod("loop").Status.ContainerStatuses[0].RestartCount, int32(days*(24*12-15)))
	})
}
