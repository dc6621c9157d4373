// Package pod defines the values that the other packages exchange. It is pure.
//
// A desired pod is an immutable *corev1.Pod with a UID, shared between goroutines. An [Observation] is what
// the runtime reports about it, and a [Record] is what must survive a restart of the agent.
//
//   - reach is the HTTP, TCP and exec transport of probes and hooks.
package pod
