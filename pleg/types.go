package pleg

import (
	"nodelet.dev/nodelet/internal/host/sched"
	"nodelet.dev/nodelet/internal/pod"
)

type (
	// PodStatus is the state of a pod's sandboxes and containers in the runtime.
	PodStatus = pod.Observation
	// ContainerEvent reports that a container or sandbox may have changed state.
	ContainerEvent = pod.ContainerEvent
	// Scheduler runs goroutines and keeps time.
	Scheduler = sched.Scheduler
	// Signal wakes a goroutine of a [Scheduler].
	Signal = sched.Signal
)
