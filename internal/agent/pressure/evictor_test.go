package pressure

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

const gi = 1 << 30

// fakeNode is the Loop, Pods and Gauge of an Evictor. Each pod uses more memory than the one before it.
type fakeNode struct {
	memory, disk int64 // available bytes, of 10 GiB each
	running      []*corev1.Pod
	evicted      *corev1.Pod
	record       podmanager.Eviction
	raced        bool // pods change between two queries
	stuck        bool // evicted pods never stop
	handled      []string
}

func (n *fakeNode) Do(_ context.Context, f func(Pods) (podmanager.Event, error)) error {
	event, err := f(n)
	switch e := event.(type) {
	case podmanager.Pressured:
		n.handled = append(n.handled, fmt.Sprint("pressures ", len(e.Pressures)))
	case podmanager.Evict:
		n.handled = append(n.handled, "evict "+e.Key.Name)
	case podmanager.Restore:
		n.handled = append(n.handled, "restore "+e.Key.Name)
	}
	return err
}

func (n *fakeNode) Evictable() []*corev1.Pod              { return slices.Clone(n.running) }
func (n *fakeNode) MayEvict(*corev1.Pod) bool             { return !n.raced }
func (n *fakeNode) Down([]*corev1.Pod) bool               { return !n.stuck }
func (n *fakeNode) Holding(eviction.Signal) []*corev1.Pod { return nil }
func (n *fakeNode) Split(context.Context) bool            { return false }

func (n *fakeNode) Eviction(types.NamespacedName) (podmanager.Eviction, bool) {
	return n.record, !n.raced
}

func (n *fakeNode) NextRestored(pod.Timestamp, time.Duration) (types.NamespacedName, podmanager.Eviction, *corev1.Pod, bool) {
	if n.evicted == nil {
		return types.NamespacedName{}, n.record, nil, false
	}
	return pod.KeyOf(n.evicted), n.record, n.evicted, true
}

func (n *fakeNode) Memory(context.Context) eviction.Readings {
	return eviction.Readings{eviction.Memory: {Available: n.memory, Capacity: 10 * gi}}
}

func (n *fakeNode) Readings(ctx context.Context) eviction.Readings {
	out := n.Memory(ctx)
	out[eviction.NodeFS] = eviction.Reading{Available: n.disk, Capacity: 10 * gi}
	return out
}

func (n *fakeNode) Measure(_ context.Context, pods []*corev1.Pod, _ eviction.Signal) (out []eviction.Pod) {
	for i, p := range pods {
		out = append(out, eviction.Pod{Pod: p, MemoryBytes: int64(i+1) * gi, Volumes: map[string]eviction.Usage{"scratch": {Bytes: gi}}})
	}
	return out
}

func testPod(name string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID(name)}}
}

// withEvictor runs test in virtual time, on a healthy node with two pods. Purging images frees the disk.
func withEvictor(t *testing.T, test func(*testing.T, *Evictor, *fakeNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		db, err := store.Open(filepath.Join(t.TempDir(), "state"))
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close()) }()
		n, boot := &fakeNode{memory: 9 * gi, disk: 9 * gi, running: []*corev1.Pod{testPod("small"), testPod("large")}}, time.Now()
		test(t, New(Options{
			Config: config.NewCurrent(config.Default()), Store: db, Events: events.NewLog("nodelet", "node"), Metrics: metrics.New(metrics.Options{}),
			Loop: n, Gauge: n, Show: func([]eviction.Pressure) {},
			Now: func() pod.Timestamp {
				return pod.Timestamp{Wall: time.Now(), Boot: time.Hour + time.Since(boot), BootID: "boot"}
			},
			RemoveDead: func(context.Context) error { return nil },
			PurgeImages: func(context.Context) error {
				n.disk = 9 * gi
				return nil
			},
		}), n)
	})
}

func TestRoundTakesOneAction(t *testing.T) {
	limit := func(n *fakeNode) {
		n.running[0].Spec.Volumes = []corev1.Volume{{Name: "scratch", VolumeSource: corev1.VolumeSource{
			EmptyDir: &corev1.EmptyDirVolumeSource{SizeLimit: new(resource.MustParse("1Mi"))},
		}}}
	}
	for name, tt := range map[string]struct {
		arrange func(*fakeNode)
		handled string
		takes   time.Duration
	}{
		"leaves a healthy node alone":         {func(*fakeNode) {}, "", 0},
		"evicts only the largest pod":         {func(n *fakeNode) { n.memory = 0 }, "pressures 1, evict large", 0},
		"spares a pod that stopped meanwhile": {func(n *fakeNode) { n.memory, n.raced = 0, true }, "pressures 1", 0},
		"stops waiting for a stuck pod":       {func(n *fakeNode) { n.memory, n.stuck = 0, true }, "pressures 1, evict large", evictionTimeout + exitPollPeriod},
		"purges images instead of evicting":   {func(n *fakeNode) { n.disk = 0 }, "pressures 1", 0},
		"evicts a pod over its own limit":     {limit, "evict small", 0},
		"restores an evicted pod":             {func(n *fakeNode) { n.evicted = testPod("web") }, "restore web", 0},
		"restores no pod removed meanwhile":   {func(n *fakeNode) { n.evicted, n.raced = testPod("web"), true }, "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
				t.Helper()
				tt.arrange(n)
				start := time.Now()
				require.NoError(t, e.round(t.Context()))
				require.Equal(t, tt.handled, strings.Join(n.handled, ", "))
				require.Equal(t, tt.takes, time.Since(start))
				stored, err := e.Store.LoadNotes(podmanager.ReasonEvicted)
				require.NoError(t, err)
				require.Len(t, stored, strings.Count(tt.handled, "evict"))
			})
		})
	}
}

func TestPressureSurvivesRestartUntilTransitionPeriodEnds(t *testing.T) {
	withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
		t.Helper()
		n.memory = 0
		require.NoError(t, e.round(t.Context()))
		n.memory, n.handled = 9*gi, nil
		e = New(e.Options)
		require.Len(t, e.Pressures(), 1)
		require.NoError(t, e.round(t.Context()))
		require.Empty(t, n.handled)
		time.Sleep(e.Config.Load().EvictionPressureTransitionPeriod.Duration + period)
		require.NoError(t, e.round(t.Context()))
		require.Equal(t, []string{"pressures 0"}, n.handled)
	})
}

func TestMemoryShortageStartsRoundEarly(t *testing.T) {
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

func TestEvictionNoteIsDeletedBeforeRestore(t *testing.T) {
	withEvictor(t, func(t *testing.T, e *Evictor, n *fakeNode) {
		t.Helper()
		n.evicted = testPod("web")
		require.NoError(t, e.Store.PutNote(podmanager.ReasonEvicted, "default/web", n.record))
		require.NoError(t, e.round(t.Context()))
		stored, err := e.Store.LoadNotes(podmanager.ReasonEvicted)
		require.NoError(t, err)
		require.Empty(t, stored)
	})
}
