// Package probes runs container probes, like the kubelet's prober.
//
// Each pod worker passes its desired probes to [Manager.Set] and receives changed results in its [Inbox]. Each probe of each
// container instance has a separate goroutine, monotonic timer and counter, so runs never overlap and results never carry
// over to a restarted container. [Count] applies the success and failure thresholds, and is pure.
//
// Exec, HTTP, TCP and gRPC probes follow the kubelet's rules. A probe that cannot be run, because it is invalid or the
// runtime is unavailable, neither succeeds nor fails. If the first run of a liveness or startup probe fails, that failure does
// not count towards failureThreshold. If the first run of an HTTP, TCP or gRPC readiness probe fails, it is repeated every second
// during the first period, except in the pods of a cluster.
package probes
