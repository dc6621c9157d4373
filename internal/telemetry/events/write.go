package events

import (
	"log/slog"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"
)

// logEvent mirrors an event to the agent's log.
func logEvent(e *corev1.Event, message string) {
	o := e.InvolvedObject
	subject := []any{"object", o.Kind + "/" + klog.KRef(o.Namespace, o.Name).String()}
	if o.Kind == "Pod" {
		subject = []any{"pod", klog.KRef(o.Namespace, o.Name), "podUID", o.UID}
		if c := containerOf(o.FieldPath); c != "" {
			subject = append(subject, "container", c)
		}
	}
	subject = append(subject, "reason", e.Reason, "message", message, "count", e.Count)
	if e.Type == corev1.EventTypeWarning {
		// klog has no structured warnings; slog uses the same handler.
		slog.Warn("Warning event", subject...)
		return
	}
	klog.InfoS("Event", subject...)
}
