// Package telemetry exports traces of pod actions and their CRI calls over OTLP. A nil *Tracer traces
// nothing, and spans that cannot be sent are dropped.
//
//   - logging writes the log as text, JSON or journal entries.
//   - events records Kubernetes events.
//   - metrics exports Prometheus metrics.
package telemetry
