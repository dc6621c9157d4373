package images

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
)

// fakeRegistry is a fake image source for a prepuller.
type fakeRegistry struct {
	t         *testing.T
	startedAt time.Time

	mu         sync.Mutex // guards the rest
	list       []string
	busy       bool   // pods are waiting for pulls
	update     string // the image that a pod update is waiting for
	pullErrors map[string]error
	present    map[string]bool
	took       time.Duration
	log        []string
	inFlight   int
}

func (r *fakeRegistry) do(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *fakeRegistry) logf(format string, args ...any) {
	r.log = append(r.log, fmt.Sprintf("%v ", time.Since(r.startedAt))+fmt.Sprintf(format, args...))
}

// takeLog returns and clears the log.
func (r *fakeRegistry) takeLog() (out []string) {
	synctest.Wait()
	r.do(func() { out, r.log = r.log, nil })
	return out
}

func (r *fakeRegistry) pull(ctx context.Context, image string, firstPull bool) (bool, error) {
	var took time.Duration
	r.do(func() {
		r.logf("%s %v", image, firstPull)
		r.inFlight++
		require.Equal(r.t, 1, r.inFlight, "pulls must be serial")
		took = r.took
	})
	select {
	case <-time.After(took):
	case <-ctx.Done():
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inFlight--
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	if err := r.pullErrors[image]; err != nil {
		return false, err
	}
	pulled := !r.present[image]
	r.present[image] = true
	return pulled, nil
}

func withPrepuller(t *testing.T, r *fakeRegistry, test func(p *prepuller, change func(...string))) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r.t, r.startedAt, r.present = t, time.Now(), map[string]bool{}
		changed := make(chan struct{}, 1)
		var published []agentapi.PrepullState
		var p *prepuller
		p = &prepuller{
			Images:        func() (list []string) { r.do(func() { list = r.list }); return list },
			Changed:       changed,
			MayPull:       func() (may bool) { r.do(func() { may = !r.busy }); return may },
			Concurrent:    func(image string) bool { return image == r.update },
			Pull:          r.pull,
			OnPulled:      func(image string) { r.do(func() { r.logf("done %s", image) }) },
			OnFailed:      func(image string, err error) { r.do(func() { r.logf("failed %s: %v", image, err) }) },
			OnStateChange: func() { r.do(func() { published = p.States() }) },
		}
		ctx, cancel := context.WithCancel(t.Context())
		errCh := make(chan error, 1)
		go func() { errCh <- p.Run(ctx) }()
		test(p, func(list ...string) {
			r.do(func() { r.list = list })
			changed <- struct{}{}
			synctest.Wait()
		})
		cancel()
		require.NoError(t, <-errCh)
		require.Equal(t, p.States(), published, "every state change is signaled")
	})
}

// TestPrepuller checks that images are pulled serially in order, and rechecked periodically.
func TestPrepuller(t *testing.T) {
	r := &fakeRegistry{list: []string{"a", "b"}, took: 3 * time.Second}
	withPrepuller(t, r, func(p *prepuller, change func(...string)) {
		synctest.Wait()
		require.Equal(t, []agentapi.PrepullState{{Image: "a", State: prepullPulling}, {Image: "b", State: prepullWaiting}}, p.States())
		time.Sleep(10 * time.Second)
		require.Equal(t, []string{"0s a true", "3s done a", "3s b true", "6s done b"}, r.takeLog())
		require.Equal(t, []agentapi.PrepullState{{Image: "a", State: prepullPulled}, {Image: "b", State: prepullPulled}}, p.States())
		r.do(func() { r.present["b"] = false })
		time.Sleep(10 * time.Minute)
		require.Equal(t, []string{"10m3s a false", "10m6s b false", "10m9s done b"}, r.takeLog())
		change("c", "b")
		require.Equal(t, []agentapi.PrepullState{{Image: "c", State: prepullPulling}, {Image: "b", State: prepullPulled}}, p.States())
		time.Sleep(3 * time.Second)
		require.Equal(t, []string{"10m10s c true", "10m13s done c"}, r.takeLog())
		change()
		time.Sleep(time.Hour)
		require.Empty(t, r.takeLog())
		require.Empty(t, p.States())
	})
}

// TestPrepullerBackoff checks that back-off is per image, and that a configuration change resets it.
func TestPrepullerBackoff(t *testing.T) {
	r := &fakeRegistry{list: []string{"a", "b"}, pullErrors: map[string]error{"a": errors.New("no network")}}
	withPrepuller(t, r, func(p *prepuller, change func(...string)) {
		change("a", "b")
		time.Sleep(time.Second)
		r.takeLog()
		startedAt := time.Now()
		time.Sleep(20 * time.Minute)
		var tries []string
		for _, line := range r.takeLog() {
			if len(line) > 7 && line[len(line)-6:] == "a true" {
				tries = append(tries, line)
			}
		}
		require.Equal(t, []string{"10s a true", "30s a true", "1m10s a true", "2m30s a true", "5m10s a true", "10m10s a true", "15m10s a true"}, tries)
		state := p.States()[0]
		require.Equal(t, agentapi.PrepullState{
			Image: "a", State: prepullFailed, Message: "no network", Cause: pod.Cause{Text: "no network"},
			NextTry: startedAt.Add(-time.Second + 20*time.Minute + 10*time.Second),
		}, state)
		require.Equal(t, prepullPulled, p.States()[1].State)
		r.do(func() { r.pullErrors["a"] = nil })
		change("a", "b")
		require.Equal(t, prepullPulled, p.States()[0].State)
	})
}

// TestPrepullerYieldsToPods checks that no pre-pull starts while pods wait for pulls.
func TestPrepullerYieldsToPods(t *testing.T) {
	r := &fakeRegistry{list: []string{"a"}, busy: true}
	withPrepuller(t, r, func(p *prepuller, _ func(...string)) {
		time.Sleep(time.Hour)
		require.Empty(t, r.takeLog())
		require.Equal(t, []agentapi.PrepullState{{Image: "a", State: prepullWaiting}}, p.States())
		r.do(func() { r.busy = false })
		time.Sleep(time.Second)
		require.Len(t, r.takeLog(), 2)
	})
}

// TestPrepullerSkipsDeferredImage checks that a deferred image does not block others.
func TestPrepullerSkipsDeferredImage(t *testing.T) {
	r := &fakeRegistry{list: []string{"a", "b"}, busy: true, update: "b"}
	withPrepuller(t, r, func(_ *prepuller, _ func(...string)) {
		time.Sleep(time.Hour)
		require.Equal(t, []string{"0s b true", "0s done b"}, r.takeLog()[:2])
		r.do(func() { r.busy = false })
		time.Sleep(time.Second)
		require.Contains(t, r.takeLog()[0], "a true")
	})
}
