package pleg

import (
	"nodelet.dev/nodelet/internal/host/sched"
	"nodelet.dev/nodelet/internal/pod"
)

// PodStatus is the state of a pod in the runtime: TakenAt, DoneAt, Sandboxes and Containers.
// See [nodelet.dev/nodelet/runtime.PodStatus].
type PodStatus = pod.Observation

// ContainerEvent reports that a container or sandbox may have changed: its ID, its pod's UID, and whether it Exited.
// See [nodelet.dev/nodelet/runtime.ContainerEvent].
type ContainerEvent = pod.ContainerEvent

// Scheduler runs goroutines and keeps time. Only a simulation needs a custom Scheduler.
//
//	Now() time.Time  with a monotonic reading
//	Go(f func())     runs f concurrently
//	WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc)
//	NewSignal() Signal
type Scheduler = sched.Scheduler

// Signal wakes one goroutine of a [Scheduler]. Like a channel of capacity one, it coalesces notifications.
//
//	Notify()                                               never blocks
//	Wait(ctx context.Context, timeout time.Duration) bool  false if ctx is done or the timeout expires first
type Signal = sched.Signal
