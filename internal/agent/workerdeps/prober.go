package workerdeps

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/agent/activity"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/probes"
	"nodelet.dev/nodelet/runtime"
)

// NewProber returns a prober whose probes stop when ctx is done.
func NewProber(
	ctx context.Context, client *runtime.Client, version string, log *events.Log, counts *metrics.Probes, tracker *activity.Tracker,
) *probes.Manager {
	return probes.New(ctx, probes.Options{
		Execer: client, UserAgent: probes.DefaultUserAgent + " nodelet/" + version,
		Event: func(p *corev1.Pod, e probes.Event) {
			summary := ""
			if e.Err != nil {
				summary = fmt.Sprintf("%s probe cannot run: %s", e.Kind, pod.CauseOf(e.Err))
			}
			log.PodWithSummary(p, e.Container, corev1.EventTypeWarning, e.Reason, e.Message, summary)
			tracker.RecordProbeEvent(p, e)
		},
		Observe: func(p *corev1.Pod, container string, kind pod.ProbeKind, result probes.Result, took time.Duration) {
			if result == probes.Warning {
				result = probes.Success
			}
			tracker.RecordProbe(p.UID, container, kind, result)
			counts.Observe(metrics.Probe{Namespace: p.Namespace, Pod: p.Name, Container: container, UID: p.UID, Type: kind.String()},
				result.String(),
				result == probes.Timeout, took)
		},
	})
}
