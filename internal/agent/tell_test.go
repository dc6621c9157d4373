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

	"nodelet.dev/nodelet/runtime/fakecri"
)

// Events and their counts survive an agent restart.
func TestEventsOutlive(t *testing.T) {
	onStage(t, fakecri.Options{}, []string{"file"}, func(s *stage) {
		s.send("file", newPod("web"))
		require.Equal(t, 1, s.reasons("web")["Started"])
		s.restart()
		s.send("file", newPod("web"))
		require.Equal(t, 1, s.reasons("web")["Started"], "it was adopted")
		require.Equal(t, 2, s.reasons("edge")["Starting"])
		require.Zero(t, s.reasons("edge")["Rebooted"])

		s.stop()
		s.a.components.Facts.BootID = "the one before"
		require.NoError(t, os.Rename(filepath.Join(s.cfg.RootDirectory, stateFile), filepath.Join(s.cfg.RootDirectory, "kept")))
		s.start()
		require.Equal(t, 1, s.reasons("edge")["Starting"], "a new state file starts a new event log")
	})
}

// A reboot causes exactly one event.
func TestRebooted(t *testing.T) {
	onStage(t, fakecri.Options{}, []string{"file"}, func(s *stage) {
		require.NoError(t, s.a.store.PutMeta(metaBoot, []byte("the boot before")))
		s.restart()
		require.Equal(t, 1, s.reasons("edge")["Rebooted"])
		s.restart()
		require.Equal(t, 1, s.reasons("edge")["Rebooted"])
	})
}

// The swap warning appears only if Secrets can be swapped to disk.
func TestSwapIsTold(t *testing.T) {
	onStage(t, fakecri.Options{}, []string{"file"}, func(s *stage) {
		recordSwap(s.a.events, 0, false)
		recordSwap(s.a.events, 1, true)
		require.Zero(t, s.reasons("edge")["PossibleMemoryBackedVolumesOnDisk"])
		recordSwap(s.a.events, 1, false)
		require.Equal(t, 1, s.reasons("edge")["PossibleMemoryBackedVolumesOnDisk"])
	})
}

// Each reason for which a pod waits causes one event.
func TestWaitsAreTold(t *testing.T) {
	forever := func(ctx context.Context, p *fakecri.Process) int { <-ctx.Done(); return 0 }
	onStage(t, fakecri.Options{Programs: map[string]fakecri.Program{"prep": forever}}, []string{"file"}, func(s *stage) {
		p := newPod("web")
		p.Spec.InitContainers = []corev1.Container{{Name: "prep", Image: "app:1"}}
		s.send("file", p)
		s.after(5 * time.Minute)
		require.Equal(t, 1, s.reasons("web")["PodInitializing"])
		require.Contains(t, s.events("web"), "PodInitializing Waiting: init container prep has not finished yet")
	})
}

// The node gets an event when it becomes not ready, and another when it recovers.
func TestNodeReadiness(t *testing.T) {
	onStage(t, fakecri.Options{}, []string{"file"}, func(s *stage) {
		s.after(time.Minute)
		require.Equal(t, 1, s.reasons("edge")["NodeReady"])
		s.cri.Inject(fakecri.Fault{Times: -1})
		s.after(30 * time.Minute)
		require.Equal(t, 1, s.reasons("edge")["NodeNotReady"])
		s.cri.ClearFaults()
		s.after(10 * time.Minute)
		require.Equal(t, 2, s.reasons("edge")["NodeReady"])
		require.Equal(t, 1, s.reasons("edge")["NodeNotReady"])
	})
}

// A week of container crashes and agent restarts, after an initial pull failure, does not grow the event log, state
// file, goroutine count or memory.
func TestWeekOfRestarts(t *testing.T) {
	t.Setenv("TMPDIR", "/dev/shm") // thousands of records are synced
	crash := func(context.Context, *fakecri.Process) int { return 1 }
	onStage(t, fakecri.Options{Programs: map[string]fakecri.Program{"crash": crash}, JournalSize: 1000}, []string{"file"}, func(s *stage) {
		loop, lacking := newPod("loop"), newPod("lacking")
		loop.Spec.Containers[0].Name = "crash"
		lacking.Spec.Containers[0].Image = "missing:1"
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
		s.send("file", loop, lacking)
		s.after(12 * time.Hour)
		require.Greater(t, s.reasons("lacking")["Failed"], 5)
		sizeBefore, heapBefore, routines := size(), heap(), goruntime.NumGoroutine()
		for range 2*weekDays - 1 {
			s.restart()
			s.send("file", loop)
			s.after(12 * time.Hour)
		}
		require.LessOrEqual(t, len(s.a.events.List()), 100)
		require.Greater(t, s.reasons("loop")["BackOff"], 5, "the events of the last hour are kept")
		require.LessOrEqual(t, size(), 2*sizeBefore)
		require.LessOrEqual(t, heap(), heapBefore+(8<<20))
		require.LessOrEqual(t, goruntime.NumGoroutine(), routines+5)
		require.GreaterOrEqual(t, s.shown("loop").Status.ContainerStatuses[0].RestartCount, int32(weekDays*(24*12-15)))
	})
}
