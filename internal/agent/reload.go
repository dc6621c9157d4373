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

// reloader applies configuration changes to a running agent. It must be used from one goroutine.
type reloader struct {
	startupConfig config.Configuration // at startup
	current       *config.Current
	nodeInfo      node.Info
	runtime       *runtime.Client
	sources       []podSource
	events        *events.Log
	metrics       *metrics.Metrics
	view          *introspection.View
	status        introspection.ReloadResult
}

// Reload handles the result of reloading the configuration. It applies the reloadable fields and reports those that
// need a restart. An invalid configuration changes nothing. The sources are polled immediately in either case.
func (r *reloader) Reload(l config.Loaded, err error) {
	for _, warning := range l.Warnings {
		klog.InfoS("The configuration has a warning", "reason", warning)
	}
	if err == nil {
		err = r.applyLive(l.Config)
	}
	r.metrics.Reloaded(err != nil)
	if err != nil {
		r.reportInvalid(err)
	}
	live := *r.current.Load()
	for _, s := range r.sources {
		if s.reload != nil {
			s.reload(live)
		}
	}
}

// reportInvalid reports why a configuration is invalid.
func (r *reloader) reportInvalid(err error) {
	errs, isList := errors.AsType[config.Errors](err)
	if isList {
		for _, fieldErr := range errs {
			klog.ErrorS(fieldErr, "Invalid configuration; keeping the previous one")
		}
	} else {
		klog.ErrorS(err, "Invalid configuration; keeping the previous one")
	}
	r.events.Node(corev1.EventTypeWarning, "InvalidConfiguration", err.Error()+"; keeping the previous configuration")
	r.status.Problem = err.Error()
	r.view.SetReload(r.status)
}

// applyLive applies the fields that can change without a restart.
func (r *reloader) applyLive(next config.Configuration) error {
	before := *r.current.Load()
	live := config.WithLiveFields(r.startupConfig, next)
	applied, err := config.Changes(before, live)
	if err != nil {
		return err
	}
	needRestart, err := config.Changes(live, next)
	if err != nil {
		return err
	}
	options := runtimeOptions(live, r.nodeInfo)
	r.runtime.SetPullRate(options.PullQPS, options.PullBurst)
	r.runtime.SetSeccompDefault(options.Node.SeccompDefault)
	r.current.Store(live)
	for _, c := range applied {
		klog.InfoS("The configuration changed", "field", c.Field, "old", c.Old, "new", c.New)
	}
	r.status = introspection.ReloadResult{}
	for _, c := range needRestart {
		klog.InfoS("The configuration changed; restart nodelet to apply it", "field", c.Field, "old", c.Old, "new", c.New)
		r.status.NeedsRestart = append(r.status.NeedsRestart, c.Field)
	}
	if len(r.status.NeedsRestart) > 0 {
		r.events.Node(corev1.EventTypeWarning, "ConfigurationNeedsRestart",
			"Restart nodelet to apply the changes to "+strings.Join(r.status.NeedsRestart, ", "))
	}
	r.view.SetReload(r.status)
	klog.InfoS("Reloaded the configuration", "applied", len(applied), "needRestart", len(r.status.NeedsRestart))
	return nil
}
