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
	"nodelet.dev/nodelet/internal/source/git"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/runtime"
)

// Time limits for one iteration of a main loop.
const (
	// stallThreshold is the threshold at which /readyz fails and the status says so. An idle loop iterates every ten seconds.
	stallThreshold = 14 * time.Second
	// livenessThreshold is the threshold at which /livez fails, as in the kubelet.
	livenessThreshold = 5 * time.Minute
	// watchdogThreshold is the threshold at which watchdog pings stop, so that systemd restarts the agent. The loops iterate at
	// least every ten seconds and block only on disk I/O, which the kernel reports as hung after two minutes. A limit
	// near the watchdog interval would pointlessly restart agents on slow disks, and livenessThreshold would leave pods
	// unmanaged for too long.
	watchdogThreshold = 2 * time.Minute
)

// callTimeout limits the runtime's Status call.
const callTimeout = 5 * time.Second

// Source describes a configured pod source.
type Source struct {
	Name, Origin string
	// Problems returns the source's current problems.
	Problems func() []objects.Problem
	// Sync, if set, waits until all earlier changes are delivered.
	Sync func(context.Context) error
	// Git is set for the manifest directory, into which a repository may be delivered.
	Git *git.Follower
}

// HealthOptions are the dependencies of Health.
type HealthOptions struct {
	// Endpoint is the runtime's address, and CallTimeout the timeout of per-pod runtime calls.
	Endpoint    string
	CallTimeout time.Duration
	Runtime     *runtime.Client
	PLEG        *pleg.PLEG
	Store       *store.Store
	Cache       *cache.Cache
	Sources     []Source
}

// Health implements the liveness and readiness checks. Its methods are safe for concurrent use.
type Health struct {
	HealthOptions
	startedAt time.Time
	// lastHeartbeat is when the sync loop last finished an iteration, in nanoseconds since startedAt.
	lastHeartbeat atomic.Int64
	shuttingDown  atomic.Bool
}

// NewHealth returns a Health whose first heartbeat is now.
func NewHealth(o HealthOptions) *Health { return &Health{HealthOptions: o, startedAt: time.Now()} }

// Uptime returns how long the agent has been running.
func (h *Health) Uptime() time.Duration { return time.Since(h.startedAt) }

// RecordHeartbeat records a sync loop heartbeat. It uses the monotonic clock, so that a clock step or a host suspend is not
// mistaken for a stuck loop.
func (h *Health) RecordHeartbeat() { h.lastHeartbeat.Store(int64(time.Since(h.startedAt))) }

// sinceHeartbeat returns the time since the last heartbeat.
func (h *Health) sinceHeartbeat() time.Duration {
	return time.Since(h.startedAt) - time.Duration(h.lastHeartbeat.Load())
}

// SetShuttingDown records whether the host is shutting down, which fails readiness.
func (h *Health) SetShuttingDown(shuttingDown bool) { h.shuttingDown.Store(shuttingDown) }

// Live implements server.Agent.
func (h *Health) Live() error { return h.checkLoop(livenessThreshold) }

func (h *Health) checkLoop(threshold time.Duration) error {
	if since := h.sinceHeartbeat(); since > threshold {
		return fmt.Errorf("the sync loop has been blocked for %s, so no pod is restarted and their status is stale; "+
			"check the disk of the state file", since.Round(time.Second))
	}
	return nil
}

// Stalled returns the name of a stuck main loop and how long it has been stuck, or "". The loops never call the
// runtime, so a hung or unavailable runtime does not stall them.
func (h *Health) Stalled() (loop string, since time.Duration) {
	if since := h.sinceHeartbeat(); since > watchdogThreshold {
		return "syncLoop", since
	}
	if lastIteration := h.PLEG.Health().Looped; !lastIteration.IsZero() && time.Since(lastIteration) > watchdogThreshold {
		return "pleg", time.Since(lastIteration)
	}
	return "", 0
}

// Checks implements server.Agent.
func (h *Health) Checks(ctx context.Context) []server.Check {
	runtimeErr, networkErr := h.checkRuntime(ctx)
	checks := []server.Check{
		{Name: "ping"},
		{Name: "syncloop", Err: h.checkLoop(stallThreshold)},
		{Name: "state", Err: h.Store.Check()},
		{Name: "runtime", Err: runtimeErr},
		{Name: "network", Err: networkErr},
		{Name: "pleg", Err: h.checkPLEG()},
		{Name: "sources", Err: h.checkSources()},
		{Name: "pods", Err: h.checkPods()},
		{Name: "shutdown"},
	}
	if h.shuttingDown.Load() {
		checks[len(checks)-1].Err = errors.New("node is shutting down")
	}
	return checks
}

// RuntimeUnreachableError is the result of a check that lacks an answer from the container runtime.
type RuntimeUnreachableError struct{ error }

func (e RuntimeUnreachableError) Unwrap() error { return e.error }

func (h *Health) checkPLEG() error {
	hasListed := !h.PLEG.Health().Relisted.IsZero()
	err := h.PLEG.Check(time.Now())
	if err != nil && !hasListed {
		return RuntimeUnreachableError{err}
	}
	return err
}

func (h *Health) checkRuntime(ctx context.Context) (runtimeErr, networkErr error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	st, err := h.Runtime.Status(ctx)
	switch {
	case err != nil:
		return RuntimeUnreachableError{fmt.Errorf("waiting for the container runtime at %s: %w", h.Endpoint, err)},
			RuntimeUnreachableError{errors.New("unknown while the runtime is unreachable")}
	case !st.RuntimeReady:
		runtimeErr = fmt.Errorf("the container runtime is not ready: %s", st.RuntimeMessage)
	}
	if !st.NetworkReady {
		networkErr = fmt.Errorf("the container runtime network is not ready: %s", st.NetworkMessage)
	}
	return runtimeErr, networkErr
}

func (h *Health) checkSources() error {
	synced := h.Cache.Sources().Synced
	var missing []string
	for _, s := range h.Sources {
		if _, ok := synced[s.Name]; ok {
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

// checkPods reports a pod whose runtime calls hang. It is a separate check, because other pods are unaffected.
func (h *Health) checkPods() error {
	p := h.PLEG.Health()
	if p.Slow != "" && time.Since(p.SlowSince) > h.CallTimeout/2 {
		return fmt.Errorf("the inspection of pod %s has been running for %s", p.Slow, time.Since(p.SlowSince).Round(time.Second))
	}
	return nil
}
