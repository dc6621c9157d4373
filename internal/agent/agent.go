package agent

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/pressure"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

// SocketName is the name of the agent's socket in the run directory.
const SocketName = "nodelet.sock"

// SocketGroup is the group whose members may use the socket, if it exists.
const SocketGroup = "nodelet"

// stateFile is the name of the durable state in the root directory.
const stateFile = "state.db"

// stopTimeout is how long the waves in flight may take to end when the agent
// leaves.
const stopTimeout = 10 * time.Second

// Agent is a whole node agent.
type Agent struct {
	api
	*reloader
	cfg        config.Configuration // as of the start
	store      *store.Store
	events     *events.Log
	components *components
	rules      *network.RuleWatcher // nil without netfilter
	evictor    *pressure.Evictor
	loop       *syncLoop
	member     *membership
	// instances are the pods as the agent before this one left them.
	instances []pod.Instance

	// The parts stop in the reverse order of what they need: sources, PLEG and syncLoop are in
	// inner; the workers come next, and outer has what they call.
	outer, inner *group
}

// New builds an agent and takes the lock on its root directory. What it finds
// there it refuses rather than loses: see package store for the errors.
func New(cfg config.Configuration, version string) (*Agent, error) {
	return build(cfg, version, machine{})
}

// Run works until ctx ends: it brings the pods to what the sources want, and
// leaves them running when it goes. ready is called once the state is loaded and
// the socket answers, before anything is pulled or started.
func (a *Agent) Run(ctx context.Context, ready func()) error {
	defer func() {
		if err := a.store.Close(); err != nil {
			klog.ErrorS(err, "Cannot close the state file")
		}
	}()
	listener, err := server.Listen(filepath.Join(a.cfg.RunDirectory, SocketName), SocketGroup)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, a.inner.cancel)
	defer stop()
	a.start(func() {
		// Not before: an agent that does not know its pods yet would show none.
		a.outer.run("server", func(ctx context.Context) error { return server.Serve(ctx, listener, a) })
		if address := a.cfg.MetricsBindAddress; address != "" {
			a.outer.run("metrics", func(ctx context.Context) error { return server.ServeMetrics(ctx, address, a, a.recordMetrics) })
		}
		ready()
	})
	select {
	case <-a.inner.ctx.Done():
	case <-a.outer.ctx.Done():
	}
	klog.InfoS("Leaving; the pods run on", "after", a.Uptime().Round(time.Second))
	return a.leave()
}

// recordMetrics records that the metrics are not where the configuration wants them,
// and when they are after all.
func (a *Agent) recordMetrics(err error) {
	if err != nil {
		a.events.Node(corev1.EventTypeWarning, "MetricsUnavailable", err.Error())
		return
	}
	a.events.Node(corev1.EventTypeNormal, "MetricsAvailable", "The metrics are served on "+a.cfg.MetricsBindAddress)
}

// start starts all parts but the servers, which loaded starts: it is called once
// every stored pod has its worker.
func (a *Agent) start(loaded func()) {
	outer, inner, loop := a.outer, a.inner, a.loop
	outer.run("runtime", a.components.Connect)
	outer.run("cluster", func(ctx context.Context) error { return a.member.Run(ctx, a.api) })
	outer.run("events", func(ctx context.Context) error { return a.events.Run(ctx, a.store.Soon()) })
	loop.updateServices()
	loop.handle(podmanager.Configured{Config: loop.config()})
	loop.handle(loop.power.Open(outer.ctx))
	loop.handle(podmanager.Pressured{Pressures: a.evictor.Pressures()})
	loop.handle(recovered(a.store, a.instances))
	loop.publishSources() // none has delivered: what is stored of their objects holds until all have
	loaded()
	if loop.power.Machine != nil {
		outer.run("shutdown", loop.power.Machine.Run)
	}
	for _, s := range a.sources {
		inner.run("source "+s.Name, func(ctx context.Context) error { return s.run(ctx, loop.configCh) })
	}
	inner.run("pods", a.components.Run)
	retries := &retrier{runtime: a.components.Client, pods: a.components.Pods}
	inner.run("retries", func(ctx context.Context) error { return retries.run(ctx, loop.retry) })
	inner.run("inventory", loop.takeInventory)
	inner.run("networks", func(ctx context.Context) error { loop.housekeeper.ReleaseNetworks(ctx); return nil })
	if a.rules != nil {
		inner.run("rules", a.rules.Run)
	}
	inner.run("eviction", a.evictor.Run)
	inner.run("syncLoop", loop.run)
}

// leave stops all parts in their order.
func (a *Agent) leave() error {
	failure := a.inner.stop()
	bound, cancel := context.WithTimeout(a.outer.ctx, stopTimeout)
	a.loop.workers.Stop(bound)
	cancel()
	a.components.Close(a.outer.ctx)
	return errors.Join(failure, a.outer.stop())
}
