package introspection

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/runtime"
)

// How long a main loop may take for one round.
const (
	// loopStale is when livez fails, as the kubelet's does.
	loopStale = 5 * time.Minute
	// loopStuck is when a loop counts as stuck, so that the watchdog of the service manager ends
	// the process. The loops go round every ten seconds at least. What they wait for is a disk
	// that writes, or a directory that is removed: after two minutes of that the kernel itself
	// calls a task hung. A bound of the order of the watchdog's interval would end agents on
	// slow disks for nothing, since the next one has the same disk; loopStale would leave the
	// pods alone for longer than needed.
	loopStuck = 2 * time.Minute
)

// callTimeout bounds what is asked of the runtime for a status.
const callTimeout = 5 * time.Second

// Source is one of the sources of pods.
type Source struct {
	Name, Origin string
	// Problems are those that it has now.
	Problems func() []objects.Problem
	// Sync, if set, waits until all earlier changes are delivered.
	Sync func(context.Context) error
}

// HealthOptions are what Health looks at.
type HealthOptions struct {
	// Endpoint is where the runtime is, and CallTimeout bounds calls for pods.
	Endpoint    string
	CallTimeout time.Duration
	Runtime     *runtime.Client
	PLEG        *pleg.PLEG
	Store       *store.Store
	Cache       *cache.Cache
	Sources     []Source
}

// Health knows whether the agent is able to work. Its methods are safe for concurrent use.
type Health struct {
	HealthOptions
	began time.Time
	// beat is when syncLoop last finished a round, in nanoseconds since began.
	beat         atomic.Int64
	shuttingDown atomic.Bool
}

// NewHealth returns a Health. syncLoop counts as having finished a round.
func NewHealth(o HealthOptions) *Health { return &Health{HealthOptions: o, began: time.Now()} }

// Uptime returns for how long the agent has been running.
func (h *Health) Uptime() time.Duration { return time.Since(h.began) }

// Beat notes that syncLoop has finished a round. The time is monotonic: neither a step of the
// clock nor a suspended machine makes a loop look stuck.
func (h *Health) Beat() { h.beat.Store(int64(time.Since(h.began))) }

// sinceBeat returns how long syncLoop has been in its round.
func (h *Health) sinceBeat() time.Duration {
	return time.Since(h.began) - time.Duration(h.beat.Load())
}

// SetShuttingDown notes whether the machine is shutting down: the node takes no pods then.
func (h *Health) SetShuttingDown(is bool) { h.shuttingDown.Store(is) }

// Live implements server.Agent: the process is able to work.
func (h *Health) Live() error {
	if since := h.sinceBeat(); since > loopStale {
		return fmt.Errorf("syncLoop has been in one round for %s", since.Round(time.Second))
	}
	return nil
}

// Stalled names a main loop that is stuck, and for how long it has been; an empty
// name means that all are alive. None of them calls the runtime, so one that
// hangs or is absent does not count.
func (h *Health) Stalled() (loop string, since time.Duration) {
	if since := h.sinceBeat(); since > loopStuck {
		return "syncLoop", since
	}
	if looped := h.PLEG.Health().Looped; !looped.IsZero() && time.Since(looped) > loopStuck {
		return "pleg", time.Since(looped)
	}
	return "", 0
}

// Checks implements server.Agent: what must hold for the node to be ready, each
// by name.
func (h *Health) Checks(ctx context.Context) []server.Check {
	runtimeErr, networkErr := h.checkRuntime(ctx)
	checks := []server.Check{
		{Name: "ping"},
		{Name: "syncloop", Err: h.Live()},
		{Name: "state", Err: h.Store.Check()},
		{Name: "runtime", Err: runtimeErr},
		{Name: "network", Err: networkErr},
		{Name: "pleg", Err: h.PLEG.Check(time.Now())},
		{Name: "sources", Err: h.checkSources()},
		{Name: "pods", Err: h.checkPods()},
		{Name: "shutdown"},
	}
	if h.shuttingDown.Load() {
		checks[len(checks)-1].Err = errors.New("node is shutting down")
	}
	return checks
}

func (h *Health) checkRuntime(ctx context.Context) (runtimeErr, networkErr error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	st, err := h.Runtime.Status(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("waiting for the container runtime at %s: %w", h.Endpoint, err), errors.New("unknown while the runtime does not answer")
	case !st.RuntimeReady:
		runtimeErr = fmt.Errorf("the container runtime says it is not ready: %s", st.RuntimeMessage)
	}
	if !st.NetworkReady {
		networkErr = fmt.Errorf("the container runtime says its network is not ready: %s", st.NetworkMessage)
	}
	return runtimeErr, networkErr
}

func (h *Health) checkSources() error {
	delivered := h.Cache.Sources().Delivered
	var missing []string
	for _, s := range h.Sources {
		if _, ok := delivered[s.Name]; ok {
			continue
		}
		why := []string{fmt.Sprintf("source %s (%s) has not delivered yet", s.Name, s.Origin)}
		for _, p := range s.Problems() {
			why = append(why, p.Message)
		}
		missing = append(missing, strings.Join(why, ": "))
	}
	if len(missing) > 0 {
		return errors.New(strings.Join(missing, "; "))
	}
	return nil
}

// checkPods names the pod whose calls to the runtime hang: that is a fault of its
// own, which holds up no other pod.
func (h *Health) checkPods() error {
	p := h.PLEG.Health()
	if p.Slow != "" && time.Since(p.SlowSince) > h.CallTimeout/2 {
		return fmt.Errorf("the inspection of pod %s has been running for %s", p.Slow, time.Since(p.SlowSince).Round(time.Second))
	}
	return nil
}
