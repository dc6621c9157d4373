package workerdeps

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/probes"
	"nodelet.dev/nodelet/runtime"
)

// Prober implements podworkers.Prober.
type Prober struct{ *probes.Manager }

// Set replaces the probes of a pod. Their results go to the worker's mailbox.
func (p Prober) Set(of *corev1.Pod, targets []pod.ProbeTarget, box *podworkers.Mailbox) {
	p.Manager.Set(of, targets, box)
}

// NewProber returns a prober whose probes stop when ctx is done.
func NewProber(ctx context.Context, client *runtime.Client, version string, log *events.Log, counts *metrics.Probes) Prober {
	return Prober{probes.New(ctx, probes.Options{
		Execer: client, UserAgent: probes.DefaultUserAgent + " nodelet/" + version,
		Event: func(p *corev1.Pod, e probes.Event) {
			log.Pod(p, e.Container, corev1.EventTypeWarning, e.Reason, e.Message)
		},
		Observe: func(p *corev1.Pod, container string, kind pod.ProbeKind, result probes.Result, took time.Duration) {
			if result == probes.Warning {
				result = probes.Success
			}
			counts.Ran(metrics.Probe{Namespace: p.Namespace, Pod: p.Name, Container: container, UID: p.UID, Type: kind.String()}, result.String(),
				result == probes.Timeout, took)
		},
	})}
}
