package pressure

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

const gi = 1 << 30

// fakeNode is the Loop and the StatsSource of an Evictor, around a real pod manager.
type fakeNode struct {
	manager      *podmanager.Manager
	controllers  *controller.Manager
	now          func() pod.Timestamp
	memory, disk int64 // available bytes, of 10 GiB each
	running      []*corev1.Pod
	stuck        bool // evicted pods never stop
	// removeAt simulates a race: all pods are removed just before this call of Do.
	removeAt, calls    int
	removeWhenMeasured bool
	low                []eviction.LowDisk
	handled            []string
}

func (n *fakeNode) Do(_ context.Context, f func(*podmanager.Manager) (podmanager.Event, error)) error {
	if n.calls++; n.calls == n.removeAt {
		n.controllers.Handle(n.now(), podmanager.SourceUpdated{Snapshot: objects.Set{Source: objects.FileSource}})
		for _, p := range n.running {
			n.controllers.Handle(n.now(), podmanager.WorkerFinished{UID: p.UID})
		}
	}
	event, err := f(n.manager)
	switch e := event.(type) {
	case podmanager.PressureChanged:
		n.handled = append(n.handled, fmt.Sprint("pressures ", len(e.Pressures)))
		n.controllers.Handle(n.now(), e)
	case podmanager.Evict:
		n.handled = append(n.handled, "evict "+e.Key.Name)
		n.evict(e.Key.Name, n.now())
	case podmanager.ResumeEvicted:
		n.handled = append(n.handled, "restore "+e.Key.Name)
	}
	return err
}

// evict evicts a pod, and simulates its worker's report that it has stopped.
func (n *fakeNode) evict(name string, at pod.Timestamp) {
	p := testPod(name)
	n.controllers.Handle(n.now(), podmanager.Evict{Key: pod.KeyOf(p), UID: p.UID, Signal: eviction.Memory, At: at})
	if !n.stuck {
		n.controllers.Handle(n.now(), podmanager.WorkerReported{Report: podsync.ReportFromCheckpoint(p, pod.Record{Suspension: &pod.Suspension{}})})
	}
}

func joinCluster(e *Evictor) {
	c := *e.Config.Load()
	c.Kubeconfig = "/kubeconfig"
	e.Config.Store(c)
}

func evictedLongAgo(n *fakeNode) { n.evict("large", n.now().Add(-30*time.Minute)) }

func (n *fakeNode) HasSeparateImageFS(context.Context) bool { return false }

func (n *fakeNode) Memory(context.Context) eviction.Readings {
	return eviction.Readings{eviction.Memory: {Available: n.memory, Capacity: 10 * gi}}
}

func (n *fakeNode) Readings(ctx context.Context) eviction.Readings {
	out := n.Memory(ctx)
	out[eviction.NodeFS] = eviction.Reading{Available: n.disk, Capacity: 10 * gi}
	return out
}

func (n *fakeNode) Measure(_ context.Context, pods []*corev1.Pod, _ eviction.Signal) (out []eviction.Pod) {
	if n.removeWhenMeasured {
		n.removeAt = n.calls + 1
	}
	for _, p := range pods {
		out = append(out, eviction.Pod{Pod: p, MemoryBytes: map[string]int64{"small": gi, "large": 2 * gi}[p.Name], Volumes: map[string]eviction.Usage{"scratch": {Bytes: gi}}})
	}
	return out
}

func testPod(name string) *corev1.Pod {
	return &corev1.Pod{
		Namespace: "default", Name: name, UID: types.UID(name), Annotations: map[string]string{pod.SourceAnnotation: objects.FileSource},
	}
}

// withEvictor runs test in virtual time, on a healthy node with two pods. Purging images frees the disk.
func withEvictor(t *testing.T, test func(*testing.T, *Evictor, *fakeNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		db, err := store.Open(filepath.Join(t.TempDir(), "state"))
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close()) }()
		n, boot := &fakeNode{memory: 9 * gi, disk: 9 * gi, running: []*corev1.Pod{testPod("small"), testPod("large")}}, time.Now()
		n.now = func() pod.Timestamp {
			return pod.Timestamp{Wall: time.Now(), Boot: time.Hour + time.Since(boot), BootID: "boot"}
		}
		securityChecker, err := admission.NewSecurityChecker()
		require.NoError(t, err)
		n.manager = podmanager.New(podmanager.Settings{SecurityChecker: securityChecker, Sources: []string{objects.FileSource}})
		n.controllers = controller.New(n.manager, nil, nil)
		var stored controller.StateRecovered
		for _, p := range n.running {
			stored.Pods = append(stored.Pods, pod.Instance{Submitted: p, Pod: p})
		}
		n.controllers.Handle(n.now(), stored)
		n.controllers.Handle(n.now(), podmanager.RuntimePodsListed{})
		n.controllers.Handle(n.now(), podmanager.SourceUpdated{Snapshot: objects.Set{Source: objects.FileSource, Pods: n.running}})
		test(t, New(Options{
			Config: config.NewCurrent(config.Default()), Store: db, Events: events.NewLog("nodelet", "node"), Metrics: metrics.New(metrics.Options{}),
			Loop: n, Stats: n, SetConditions: func([]eviction.Pressure) {}, SetLowDisks: func(d []eviction.LowDisk) { n.low = d },
			Now:                  n.now,
			RemoveDeadContainers: func(context.Context) error { return nil },
			IsDownloading:        func() bool { return false },
			ReclaimKeptLogs:      func(string) (bool, error) { return false, nil },
			RemoveClaimCopy:      func(context.Context, string) (bool, error) { return false, nil },
			CancelDownloads:      func(context.Context) {},
			RemoveRollbackImage:  func(context.Context) (bool, error) { return false, nil },
			PurgeImages: func(context.Context) error {
				n.disk = 9 * gi
				return nil
			},
		}), n)
	})
}

func TestSynchronizeTakesOneAction(t *testing.T) {
	limit := func(n *fakeNode) {
		n.running[0].Spec.Volumes = []corev1.Volume{{
			Name:     "scratch",
			EmptyDir: &corev1.EmptyDirVolumeSource{SizeLimit: new(resource.MustParse("1Mi"))},
		}}
	}
	for name, tt := range map[string]struct {
		arrange  func(*fakeNode)
		handled  string
		duration time.Duration
	}{
		"leaves a healthy node alone":                {func(*fakeNode) {}, "", 0},
		"evicts only the largest pod":                {func(n *fakeNode) { n.memory = 0 }, "pressures 1, evict large", 0},
		"skips a pod removed during measurement":     {func(n *fakeNode) { n.memory, n.removeWhenMeasured = 0, true }, "pressures 1", 0},
		"stops waiting for a stuck pod":              {func(n *fakeNode) { n.memory, n.stuck = 0, true }, "pressures 1, evict large", evictionTimeout + exitPollPeriod},
		"purges images instead of evicting":          {func(n *fakeNode) { n.disk = 0 }, "", 0},
		"evicts a pod over its own limit":            {limit, "evict small", 0},
		"resumes an evicted pod":                     {evictedLongAgo, "restore large", 0},
		"does not resume a concurrently removed pod": {func(n *fakeNode) { evictedLongAgo(n); n.removeAt = 3 }, "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
				t.Helper()
				tt.arrange(n)
				start := time.Now()
				require.NoError(t, e.synchronize(t.Context()))
				require.Equal(t, tt.handled, strings.Join(n.handled, ", "))
				require.GreaterOrEqual(t, n.calls, n.removeAt)
				require.Equal(t, tt.duration, time.Since(start))
				stored, err := e.Store.LoadEntries(podmanager.ReasonEvicted)
				require.NoError(t, err)
				require.Len(t, stored, strings.Count(tt.handled, "evict"))
			})
		})
	}
}

func TestOnlyStandaloneNodeReplacesTransitionPeriodWithBackoff(t *testing.T) {
	withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
		t.Helper()
		for _, p := range n.running {
			_, err := e.evictForLimit(t.Context(), p, &eviction.LimitViolation{Signal: eviction.PodLimit}, time.Now())
			require.NoError(t, err)
			joinCluster(e)
		}
		stored, err := store.Collection[podmanager.Eviction](podmanager.ReasonEvicted).Load(e.Store)
		require.NoError(t, err)
		require.Len(t, stored, 2)
		require.Equal(t, new(time.Duration), stored["default/small"].Backoff)
		require.Nil(t, stored["default/large"].Backoff)
	})
}

func TestPressureSurvivesRestartUntilTransitionPeriodEnds(t *testing.T) {
	withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
		t.Helper()
		n.memory = 0
		require.NoError(t, e.synchronize(t.Context()))
		n.memory, n.handled = 9*gi, nil
		e = New(e.Options)
		require.Len(t, e.Pressures(), 1)
		require.NoError(t, e.synchronize(t.Context()))
		require.Empty(t, n.handled)
		time.Sleep(e.Config.Load().EvictionPressureTransitionPeriod.Duration + monitoringPeriod)
		require.NoError(t, e.synchronize(t.Context()))
		require.Equal(t, []string{"pressures 0", "restore large"}, n.handled)
	})
}

func TestLowMemoryTriggersEarlySync(t *testing.T) {
	withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
		t.Helper()
		n.memory = 0
		ctx, cancel := context.WithTimeout(t.Context(), memoryPollPeriod*3/2)
		defer cancel()
		require.NoError(t, e.Run(ctx))
		require.Contains(t, n.handled, "evict large")
	})
}

func TestMemoryShortageCancelsSlowWork(t *testing.T) {
	withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
		t.Helper()
		n.memory = 0
		require.ErrorIs(t, e.runInterruptible(t.Context(), func(ctx context.Context) { <-ctx.Done() }), errLowMemory)
	})
}

func TestStoredEvictionIsDeletedBeforeResume(t *testing.T) {
	withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
		t.Helper()
		evictedLongAgo(n)
		require.NoError(t, e.Store.PutEntry(podmanager.ReasonEvicted, "default/large", podmanager.Eviction{}))
		require.NoError(t, e.synchronize(t.Context()))
		stored, err := e.Store.LoadEntries(podmanager.ReasonEvicted)
		require.NoError(t, err)
		require.Empty(t, stored)
	})
}

func TestKeptLogsAndImagesGoBeforePods(t *testing.T) {
	for enough, want := range map[int]string{
		1: "logs", 2: "logs, unused", 3: "logs, unused, downloads", 4: "logs, unused, downloads, old1", 5: "logs, unused, downloads, old1, old2",
		6: "logs, unused, downloads, old1, old2, evict large",
	} {
		withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
			t.Helper()
			joinCluster(e)
			steps := 0
			free := func(what string) {
				n.handled = append(n.handled, what)
				if steps++; steps == enough {
					n.disk = 9 * gi
				}
			}
			n.disk = 0
			e.ReclaimLogs = func(string) (bool, error) { return false, nil }
			e.ReclaimKeptLogs = func(string) (bool, error) {
				if steps > 0 {
					return false, nil
				}
				free("logs")
				return true, nil
			}
			e.PurgeImages = func(context.Context) error { free("unused"); return nil }
			e.IsDownloading = func() bool { return steps == 2 } // it begins after the first measurement
			e.CancelDownloads = func(context.Context) { free("downloads") }
			e.RemoveRollbackImage = func(context.Context) (bool, error) {
				if steps == 5 {
					return false, nil
				}
				free(fmt.Sprint("old", steps-2))
				return true, nil
			}
			require.NoError(t, e.synchronize(t.Context()))
			require.Equal(t, want, strings.Join(n.handled[1:], ", "))
		})
	}
}

func TestUndoneDownloadLeavesNoPressureCondition(t *testing.T) {
	withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
		t.Helper()
		n.disk = 0
		e.PurgeImages = func(context.Context) error { return nil }
		e.IsDownloading = func() bool { return true }
		e.CancelDownloads = func(context.Context) { n.disk = 9 * gi }
		require.NoError(t, e.synchronize(t.Context()))
		require.Empty(t, n.handled)
		require.Empty(t, e.Pressures())
	})
}
