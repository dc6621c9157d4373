package podworkers_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/podworkers"
)

// traceKey is the context key of the batch number.
type traceKey struct{}

// traced records the batch number of each inspection.
type traced struct {
	*testRuntime

	batches []any // guarded by mu
}

func (m *traced) Inspect(ctx context.Context, uid types.UID) (podworkers.PodStatus, error) {
	m.mu.Lock()
	m.batches = append(m.batches, ctx.Value(traceKey{}))
	m.mu.Unlock()
	return m.testRuntime.Inspect(ctx, uid)
}

// OnBatch receives the actions, phase and results of every batch and background stop, and runtime calls use the context
// that it returns.
func TestOnBatch(t *testing.T) {
	var mu sync.Mutex // guards recorded
	var recorded []string
	list := func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(recorded)
	}
	withWorkers(t, func(b *fixture) {
		m := &traced{testRuntime: b.testRuntime}
		b.config.Runtime = m
		b.fails["start"] = []error{errors.New("no")}
		n := 0
		b.config.OnBatch = func(ctx context.Context, w podworkers.Batch) (in context.Context, end func([]plan.Result)) {
			mu.Lock()
			defer mu.Unlock()
			n++
			name := fmt.Sprintf("%d %s %s", n, w.Pod.Name, w.Phase)
			return context.WithValue(ctx, traceKey{}, n), func(results []plan.Result) {
				mu.Lock()
				defer mu.Unlock()
				text := []string{name}
				for i, r := range results {
					text = append(text, fmt.Sprintf("%s=%v", w.Actions[i].Op, r.Err))
				}
				recorded = append(recorded, strings.Join(text, " "))
			}
		}
		b.restart()
		p := newPod("p")
		queue := b.start(p)
		time.Sleep(time.Minute)
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		r := b.sink.lastPublished(p.UID)
		require.Equal(b, pod.StateRunning, r.Observed.Containers[0].State)
		require.EqualValues(b, 1, r.Record.Containers["main"].Attempts)
		require.NotNil(b, r.Record.Status)
		zero := int64(0)
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true, GraceSeconds: &zero}})
		time.Sleep(time.Minute)
		m.mu.Lock()
		defer m.mu.Unlock()
		require.Equal(b, []any{1, 2, 3, 4, 5, 6, 8, 9, 10, 11}, m.batches, "each batch ends with one inspection, except the background stop")
		require.Len(b, list(), len(m.batches)+1)
	})
	require.Equal(t, []string{
		"1 p syncing",
		"2 p syncing set-up-volumes=<nil> create-sandbox=<nil>",
		"3 p syncing create-container=<nil>",
		"4 p syncing start-container=no",
		"5 p syncing start-container=<nil>",
		"6 p syncing", // the inspection with which the grace period begins
		"7 p terminating stop-container=<nil>",
		"8 p terminating",
		"9 p terminating stop-sandbox=<nil>",
		"10 p terminated remove-container=<nil> tear-down-volumes=<nil>",
		"11 p terminated remove-sandbox=<nil>",
	}, list())
}
