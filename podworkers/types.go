package podworkers

import (
	"nodelet.dev/nodelet/internal/host/sched"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// The state of a pod.
type (
	// PodStatus is the status of a pod's sandboxes and containers, as the runtime reports it.
	PodStatus = pod.Observation
	// SandboxStatus is a sandbox in a [PodStatus].
	SandboxStatus = pod.Sandbox
	// ContainerStatus is a container in a [PodStatus].
	ContainerStatus = pod.Container
	// Record is the state that a worker stores. It can be encoded as JSON, and its zero value is that of a new pod.
	Record = pod.Record
	// Report is the state that a worker publishes. Its fields Pod and Status are the desired pod and its API status.
	Report = podsync.Report
	// Phase is the stage of a worker: syncing, terminating, terminated or finished.
	Phase = pod.Phase
	// Timestamp is a time that stays valid across restarts of the agent and steps of the wall clock.
	Timestamp = pod.Timestamp
)

// The parts of an [Update].
type (
	// StopRequest terminates a pod and, if Delete is set, removes it. GraceSeconds overrides the pod's grace period.
	StopRequest = pod.StopRequest
	// SuspendRequest stops a pod's containers until the pod is resumed.
	SuspendRequest = pod.SuspendRequest
	// RestartRequest restarts the named Containers in place, once per Token.
	RestartRequest = pod.RestartRequest
	// PendingResize is the reason why a resize is deferred or infeasible.
	PendingResize = pod.PendingResize
)

// The types that dependencies use.
type (
	// Settings apply to all pods of a node.
	Settings = podsync.Settings
	// Limits are the back-off periods of restarts and pulls.
	Limits = plan.Limits
	// Action is one operation of a sync, such as starting a container.
	Action = plan.Action
	// ActionResult is an [Action] with its error.
	ActionResult = plan.Result
	// Event is a Kubernetes event about a pod or one of its containers.
	Event = plan.Event
	// Mount is a host path that is mounted into a container.
	Mount = pod.Mount
	// Resources are CPU and memory requests and limits.
	Resources = pod.Resources
	// ProbeTarget is one probe of one container.
	ProbeTarget = pod.ProbeTarget
	// Scheduler runs goroutines and keeps time.
	Scheduler = sched.Scheduler
	// Signal wakes a goroutine of a [Scheduler].
	Signal = sched.Signal
)
