package agent

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"time"

	"github.com/google/uuid"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/agent/membership"
	"nodelet.dev/nodelet/internal/agent/nodeconfig"
	"nodelet.dev/nodelet/internal/agent/pressure"
	"nodelet.dev/nodelet/internal/agent/workerdeps"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/housekeeping"
	"nodelet.dev/nodelet/internal/node/stats"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podmanager/podsecurity"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/source/checkpoint"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/podworkers"
)

// machine is what an agent runs on, as far as it is not this machine: tests have runtimes, clocks
// and shutdowns of their own.
type machine struct {
	// dial leads to a runtime in this process; nil for the one of the configuration.
	dial        func(context.Context, string) (net.Conn, error)
	clock       *node.Clock
	allocatable corev1.ResourceList
	power       shutdownWatcher
	gauge       pressure.Gauge
	sources     []podSource
}

// build is New on a machine.
func build(cfg config.Configuration, version string, m machine) (*Agent, error) {
	facts, err := nodeconfig.Facts(cfg)
	if err != nil {
		return nil, err
	}
	if m.allocatable != nil {
		facts.Allocatable = m.allocatable
	}
	if m.clock == nil {
		clock, err := node.NewClock(facts.BootID)
		if err != nil {
			return nil, err
		}
		m.clock = &clock
	}
	guard, err := podsecurity.NewGuard()
	if err != nil {
		return nil, err
	}
	db, salvage, err := store.OpenOrSalvage(filepath.Join(cfg.RootDirectory, stateFile), time.Now())
	if err != nil {
		return nil, err
	}
	counts := metrics.New(metrics.Options{Node: facts.Name, Version: version})
	db.Observe(func(took time.Duration, err error) { counts.Written(took, err != nil) })
	fresh := loadMeta(db, metaBoot, "") == "" // newEvents stores it
	a := &Agent{cfg: cfg, store: db, events: newEvents(facts, version, db, counts.Event), outer: newGroup(), inner: newGroup()}
	if salvage != nil {
		recordProblem(a.events, objects.Problem{
			Origin: cfg.RootDirectory, Reason: "StateDamaged",
			Message: fmt.Sprintf("%v; it is kept as %s for %d days, and the pods that run are adopted without their history",
				salvage.Cause, salvage.MovedTo, store.DamagedDays),
		})
	}
	if a.instances, err = db.All(); err != nil {
		// What cannot be read is adopted from the runtime; the rest is kept.
		klog.ErrorS(err, "Cannot load the state of some pods")
	}
	a.runtime = workerdeps.New(a.inner.ctx, workerdeps.Options{
		Version: version, Started: cfg, Current: config.NewCurrent(cfg), Facts: facts, Now: m.clock.Now, Store: db, Events: a.events,
		Metrics: counts, Pods: cache.New(), Objects: objects.NewHolder(), Dial: m.dial,
	})
	a.member = membership.New(a.runtime)
	a.buildLoop(m, guard)
	if fresh {
		a.stateLost = recordStateLost(a.events, a.runtime.Volumes.Claims)
	}
	return a, nil
}

// buildLoop builds what decides, and what shows what came of it.
func (a *Agent) buildLoop(m machine, guard *podsecurity.Guard) {
	r := a.runtime
	kept := checkpoint.Open(a.store, r.Objects)
	if m.sources == nil {
		m.sources = newSources(a.cfg, kept.LastGood(a.instances))
		if s, joins := a.member.Source(); joins {
			m.sources = append(m.sources, podSource{Source: s, run: a.member.RunSource})
		}
	}
	if m.dial == nil {
		m.power = newShutdownWatcher(a.cfg, a.events)
		m.gauge = &stats.Machine{
			Root: a.cfg.RootDirectory, LogsDir: a.cfg.PodLogsDir, MemoryBytes: r.Facts.MemoryBytes,
			Runtime: r.Client, Cgroups: r.Cgroups, Volumes: r.Volumes,
		}
	}
	health := introspection.NewHealth(introspection.HealthOptions{
		Endpoint: a.cfg.ContainerRuntimeEndpoint, CallTimeout: a.cfg.RuntimeRequestTimeout.Duration,
		Runtime: r.Client, PLEG: r.PLEG, Store: a.store, Cache: r.Pods,
	})
	for _, s := range m.sources {
		health.Sources = append(health.Sources, s.Source)
	}
	view := introspection.NewView(health, introspection.ViewOptions{
		Version: r.Version, Started: a.cfg, Current: r.Current, Facts: r.Facts, Now: r.Now, Cgroups: r.Cgroups, Images: r.Images,
		Activity: r.Activity,
	})
	r.Metrics.Watch(view.Scrape)
	reports := newReports()
	power := shutdownHandler{
		Machine: m.power, Levels: a.cfg.ShutdownLevels(), Store: a.store, Events: a.events, Metrics: r.Metrics, Health: health,
	}
	a.loop = &syncLoop{
		executor: &executor{
			manager: podmanager.New(podmanager.Settings{
				NodeName: r.Facts.Name, Sources: names(m.sources), NewUID: newUID, Guard: guard, Uses: r.Uses,
			}),
			workers: podworkers.New(a.outer.ctx, r.Workers(reports)),
			runtime: r, store: a.store, pods: r.Pods, view: view, podsDown: power.PodsDown, member: a.member,
		},
		housekeeper: housekeeping.New(housekeeping.Options{
			Endpoint: a.cfg.ContainerRuntimeEndpoint, LogsDir: a.cfg.PodLogsDir, Runtime: r.Client, PLEG: r.PLEG, Store: a.store,
			Pods: r.Pods, Events: a.events, Logs: r.Logs, Cgroups: r.Cgroups, Volumes: r.Volumes,
		}),
		health: health, objects: kept, sources: names(m.sources),
		config: func() podmanager.Config { return nodeconfig.Pods(r.Current.Load(), r.Facts) },
		sets:   make(chan objects.Set), reports: reports, requests: make(chan request), power: power,
		configured: r.Current.Notify(make(chan struct{}, 1)),
	}
	a.evictor = pressure.New(pressure.Options{
		Config: r.Current, Store: a.store, Events: a.events, Metrics: r.Metrics, Volumes: r.Volumes, Now: r.Now, Loop: a.loop,
		Show: view.SetPressures, Gauge: m.gauge, RemoveDead: r.RemoveDead, PurgeImages: r.Images.Purge,
	})
	a.api = api{View: view, loop: a.loop, runtime: r}
	a.reloader = &reloader{
		started: a.cfg, current: r.Current, facts: r.Facts, runtime: r.Client, sources: m.sources, events: a.events, metrics: r.Metrics,
		view: view,
	}
}

func names(sources []podSource) []string {
	out := make([]string, 0, len(sources))
	for _, s := range sources {
		out = append(out, s.Name)
	}
	return out
}

func newUID() types.UID { return types.UID(uuid.NewString()) }
