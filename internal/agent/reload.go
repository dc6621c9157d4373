package agent

import (
	"errors"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/runtime"
)

// reloader takes another configuration while the agent runs. It belongs to one goroutine.
type reloader struct {
	started config.Configuration // with which the agent was started
	current *config.Current
	facts   node.Facts
	runtime *runtime.Client
	sources []podSource
	events  *events.Log
	metrics *metrics.Metrics
	view    *introspection.View
	shown   introspection.Reload
}

// Reload takes the outcome of loading the configuration again while Run runs. Of
// a configuration that could be loaded the fields that can change live are
// applied, and those that take a restart are named. One that could not be loaded
// changes nothing. The sources look now in any case.
func (r *reloader) Reload(l config.Loaded, err error) {
	if err == nil {
		err = r.applyLive(l.Config)
	}
	r.metrics.Reloaded(err != nil)
	if err != nil {
		r.refuse(err)
	}
	live := *r.current.Load()
	for _, s := range r.sources {
		if s.reload != nil {
			s.reload(live)
		}
	}
}

// refuse keeps the configuration that is in force and says why.
func (r *reloader) refuse(err error) {
	faults, several := errors.AsType[config.Errors](err)
	if several {
		for _, fault := range faults {
			klog.ErrorS(fault, "Cannot use the configuration; the old one stays in force")
		}
	} else {
		klog.ErrorS(err, "Cannot use the configuration; the old one stays in force")
	}
	r.events.Node(corev1.EventTypeWarning, "InvalidConfiguration", err.Error()+"; the old one stays in force")
	r.shown.Problem = err.Error()
	r.view.SetReload(r.shown)
}

// applyLive takes over what can change in a running agent.
func (r *reloader) applyLive(next config.Configuration) error {
	before := *r.current.Load()
	live := config.Applied(r.started, next)
	applied, err := config.Changes(before, live)
	if err != nil {
		return err
	}
	waiting, err := config.Changes(live, next)
	if err != nil {
		return err
	}
	options := runtimeOptions(live, r.facts)
	r.runtime.SetPullRate(options.PullQPS, options.PullBurst)
	r.runtime.SetSeccompDefault(options.Node.SeccompDefault)
	r.current.Store(live)
	for _, c := range applied {
		klog.InfoS("The configuration changed", "field", c.Field, "old", c.Old, "new", c.New)
	}
	r.shown = introspection.Reload{}
	for _, c := range waiting {
		klog.InfoS("The configuration changed, and a restart of nodelet applies it", "field", c.Field, "old", c.Old, "new", c.New)
		r.shown.NeedsRestart = append(r.shown.NeedsRestart, c.Field)
	}
	if len(r.shown.NeedsRestart) > 0 {
		r.events.Node(corev1.EventTypeWarning, "ConfigurationNeedsRestart",
			"A restart of nodelet applies what changed in "+strings.Join(r.shown.NeedsRestart, ", "))
	}
	r.view.SetReload(r.shown)
	klog.InfoS("The configuration was loaded again", "applied", len(applied), "needRestart", len(r.shown.NeedsRestart))
	return nil
}
