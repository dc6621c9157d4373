// Package eviction decides which pods have to give way when the node runs short of
// memory, disk or processes, and which of them go on when that is over (EV rows).
// It is pure: what was measured, what is remembered and the time are arguments.
//
// A threshold is met when its signal is below it, and stays met until there is as much
// more as is to be reclaimed. From the moment on a condition of the node holds,
// until the signal has been over for a while; the pods that gave way wait for that too.
// Containerfs has no signals of its own: containerd, like the other runtimes that keep
// images and the files of containers together, has them on the imagefs.
//
// With the kubelet an evicted pod is over, and whoever made it makes another one. Here
// nobody does, so an evicted pod is suspended: see package plan.
package eviction
