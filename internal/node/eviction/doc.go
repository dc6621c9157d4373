// Package eviction selects the pods to evict under memory, disk or PID pressure, and those to restore afterwards. It is
// pure: measurements, history and time are arguments.
//
// A threshold is met when its signal falls below it, and until the minimum reclaim is reached. The node condition,
// which evicted pods wait for, lasts for a further transition period. There are no containerfs signals, because
// containerd stores writable layers on imagefs.
//
// The kubelet fails an evicted pod and a controller replaces it. Without such a controller, the pod is suspended
// instead: see package plan.
package eviction
