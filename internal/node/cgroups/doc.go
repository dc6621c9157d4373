// Package cgroups keeps the control groups of pods: a root for all pods of the
// agent, below it one for each class of service, and one for each pod. The
// containers' own are the runtime's business; it is told the pod's as their parent.
//
// Names and values are decided by pure functions; Manager carries them out. It
// remembers nothing durable: the kernel does. A group that is there already is set
// again, and one of a pod that nobody knows is emptied and removed.
package cgroups
