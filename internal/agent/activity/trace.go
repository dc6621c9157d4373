package activity

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/podworkers"
)

func podAttributes(p *corev1.Pod) []attribute.KeyValue {
	return []attribute.KeyValue{
		attribute.String("k8s.pod.name", p.Name), attribute.String("k8s.namespace.name", p.Namespace),
		attribute.String("k8s.pod.uid", string(p.UID)),
	}
}

func (t *Tracker) traceBatch(ctx context.Context, w podworkers.Batch) (spanCtx context.Context, end func(error)) {
	if t.tracer == nil {
		return ctx, func(error) {}
	}
	attributes := append(podAttributes(w.Pod), attribute.String("nodelet.phase", w.Phase.String()),
		attribute.StringSlice("nodelet.actions", printable.Strings(w.Actions)))
	return t.tracer.Start(ctx, "wave", attributes...)
}

func (t *Tracker) tracePull(ctx context.Context, p *corev1.Pod, c *corev1.Container) (spanCtx context.Context, end func(error)) {
	if t.tracer == nil {
		return ctx, func(error) {}
	}
	return t.tracer.Start(ctx, "pull", append(podAttributes(p),
		attribute.String("k8s.container.name", c.Name), attribute.String("container.image.name", c.Image))...)
}
