package podmanager

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

func TestTableFreesNameOfDeletedPod(t *testing.T) {
	for name, tt := range map[string]struct {
		phase       pod.Phase
		replacement types.UID
		freed       bool
	}{
		"not while it runs":                  {pod.PhaseSyncing, "", false},
		"once it has terminated":             {pod.PhaseTerminated, "", true},
		"not for a replacement with its UID": {pod.PhaseTerminated, "web", false},
	} {
		t.Run(name, func(t *testing.T) {
			table := tableOf(testPod("web"))
			c := table.Instances["web"]
			table.entry(c.Key).Desired = testPod("web", func(p *corev1.Pod) { p.UID = tt.replacement })
			c.Report.Phase, c.Report.Record.Stop = tt.phase, &pod.Stop{Delete: true}
			require.Equal(t, tt.freed, table.releaseName(c))
			require.Equal(t, tt.freed, table.ActiveInstance(c.Key) == nil)
			require.Contains(t, table.Instances, c.Pod.UID, "its worker still cleans up")
		})
	}
}

func TestTableKeepsEntryUntilLastInstanceIsRemoved(t *testing.T) {
	table, p := tableOf(), testPod("web")
	c := table.add(pod.Instance{Submitted: p, Pod: p}, asTerminating, t0)
	table.prune(c.Key)
	require.Equal(t, []types.NamespacedName{c.Key.NamespacedName}, table.running())
	require.Empty(t, table.Live())
	require.True(t, table.admittedPods()[0].Terminating)

	table.remove(c)
	table.prune(c.Key)
	require.Empty(t, table.Entries)
	require.Empty(t, table.admittedPods())
}

func sandboxAt(at time.Time, containers ...pod.Container) pod.Observation {
	box := pod.Sandbox{ID: "box", CreatedAt: at, UID: "uid", Key: podKey("web").NamespacedName}
	return pod.Observation{TakenAt: at, Sandboxes: []pod.Sandbox{box}, Containers: containers}
}

func TestTableTracksOrphans(t *testing.T) {
	later := t0.Wall.Add(time.Nanosecond) // than the removal
	for name, tt := range map[string]struct {
		event  RuntimeStatusChanged
		orphan bool
	}{
		"a known pod is not an orphan":          {RuntimeStatusChanged{"web", sandboxAt(later)}, false},
		"an unknown pod becomes an orphan":      {RuntimeStatusChanged{"other", sandboxAt(later)}, true},
		"a vanished orphan is dropped":          {RuntimeStatusChanged{UID: "orphan"}, false},
		"a stale observation is ignored":        {RuntimeStatusChanged{"removed", sandboxAt(t0.Wall.Add(-time.Second))}, false},
		"a simultaneous observation is ignored": {RuntimeStatusChanged{"removed", sandboxAt(t0.Wall)}, false},
	} {
		t.Run(name, func(t *testing.T) {
			table := tableOf(testPod("web"), testPod("removed"))
			table.trackOrphan(RuntimeStatusChanged{"orphan", sandboxAt(t0.Wall)})
			table.Instances["removed"].Report.Observed.TakenAt = t0.Wall
			table.remove(table.Instances["removed"])
			table.trackOrphan(tt.event)
			_, orphan := table.orphans[tt.event.UID]
			require.Equal(t, tt.orphan, orphan)
		})
	}
}

func TestTablePrefersOrphansWithContainersThenNewest(t *testing.T) {
	table := tableOf()
	table.trackOrphan(RuntimeStatusChanged{"working", sandboxAt(t0.Wall, pod.Container{Name: "main"})})
	table.trackOrphan(RuntimeStatusChanged{"earlier", sandboxAt(t0.Wall.Add(time.Second))})
	table.trackOrphan(RuntimeStatusChanged{"later", sandboxAt(t0.Wall.Add(time.Minute))})
	require.Equal(t, []types.UID{"working", "later", "earlier"}, table.orphansOf(podKey("web")))
	require.Empty(t, table.orphansOf(podKey("other")))
}

func TestDeletionGraceOnlyShrinks(t *testing.T) {
	for name, tt := range map[string]struct {
		grace   *int64
		effects string
	}{
		"shorter": {new(int64(5)), "terminate"},
		"equal":   {new(int64(10)), ""},
		"longer":  {new(int64(20)), ""},
		"unset":   {nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := tableOf(testPod("web")).Instances["web"]
			require.Equal(t, "terminate", summary(c.deleteWithin(new(int64(10)))))
			require.Equal(t, tt.effects, summary(c.deleteWithin(tt.grace)))
		})
	}
}

// After the clock was set back, the remains of a pod seem newer than its running replacement (INV-4).
func TestTablePrefersRunningOrphan(t *testing.T) {
	table := tableOf()
	table.trackOrphan(RuntimeStatusChanged{"exited", sandboxAt(t0.Wall.Add(time.Hour), pod.Container{State: pod.StateExited})})
	table.trackOrphan(RuntimeStatusChanged{"running", sandboxAt(t0.Wall, pod.Container{State: pod.StateRunning})})
	require.Equal(t, []types.UID{"running", "exited"}, table.orphansOf(podKey("web")))
}
