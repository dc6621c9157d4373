// Package pod defines the types that the other packages exchange, like the kubelet's container package. It is pure.
//
// A desired pod is an immutable *corev1.Pod with a UID, shared between goroutines. An [Observation] is its runtime
// status, and a [Record] is the worker state that survives a restart of the agent. An instance of a container is one
// CRI container: each restart creates a new instance with the next attempt number.
//
//   - prereq describes the images and host paths that the agent checks before it updates a pod.
//   - probetiming decides when a probe runs, and which runs count.
//   - reach is the HTTP, TCP and exec transport of probes and hooks.
//   - values finds and hashes the ConfigMap and Secret values that a container reads.
package pod
