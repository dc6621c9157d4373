package podworkers

import (
	"nodelet.dev/nodelet/internal/host/sched"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// PodStatus is the state of a pod in the runtime: TakenAt, DoneAt, Sandboxes and Containers. See [runtime.PodStatus].
type PodStatus = pod.Observation

// ContainerStatus is a container in a [PodStatus], with its ID, Name, State and ExitCode. See [convert.ContainerStatus].
type ContainerStatus = pod.Container

// Record is the state that a worker stores. It is opaque: a [Store] encodes it as JSON, and passes it back to
// [Workers.StartWorker]. A new pod starts with the zero value.
type Record = pod.Record

// Report is the state that a worker publishes. It must not be modified.
//
//	Pod         *corev1.Pod        the desired pod, with defaults
//	Status      *corev1.PodStatus  its status, as the kubelet would report it
//	Phase                          the worker's Phase, which is not Status.Phase
//	Waits       []struct           why the pod waits: Container (empty for the pod), Reason and Message, and Until, a Timestamp
//	Deletion    *struct            nil unless it is being deleted: RequestedAt and Deadline, both Timestamps, and GraceSeconds
//	Observed    PodStatus          the runtime's status, with container IDs and log paths
//	InspectedAt Timestamp          when the inspection behind Status began, or zero
//	Record                         the stored Record
//	Plan        struct             the planner's last result, for debugging
type Report = podsync.Report

// Phase is the stage of a worker. Its String method returns "syncing", "terminating", "terminated" or "finished", and a worker
// passes through them in this order. A pod that completes stays terminated until it is deleted.
type Phase = pod.Phase

// Timestamp is a time that stays valid across restarts of the agent and steps of the wall clock.
//
//	Wall   time.Time      the wall clock
//	Boot   time.Duration  the time since the host booted
//	BootID string         identifies that boot
//
// Its methods include IsZero, Add, Before, and Since and Until, which take the current Timestamp.
type Timestamp = pod.Timestamp

// StopRequest terminates a pod permanently.
//
//	Delete          bool    also removes its sandbox, volumes and logs; TakeReports then lists it as finished
//	GraceSeconds    *int64  overrides the pod's grace period
//	Disrupts        bool    the pod fails whatever its exit codes, as in an eviction
//	Reason, Message string  for the pod's status
type StopRequest = pod.StopRequest

// SuspendRequest stops a pod's containers until the pod is resumed. Its volumes stay.
//
//	GraceSeconds    *int64             overrides the pod's grace period
//	Disrupts        bool               the node is the cause, as in an eviction
//	Reason, Message string             for the pod's status
//	Annotations     map[string]string  stored with the request
type SuspendRequest = pod.SuspendRequest

// RestartRequest restarts containers in place, one after another.
//
//	Token      string    identifies the request; a repeated token has no effect
//	Containers []string  in order; empty means all long-running containers
type RestartRequest = pod.RestartRequest

// PendingResize explains why a resize has not been admitted. It becomes the pod's condition PodResizePending.
//
//	Reason     string     "Deferred" or "Infeasible"
//	Message    string
//	Since      Timestamp  when the resize was requested
//	Generation int64      of the pod
type PendingResize = pod.PendingResize

// Planner computes the actions of one sync. Its input and its result are internal to nodelet.
type Planner = func(plan.Input) plan.Plan

// DataChange is what a [DataChecker] has found. It is internal to nodelet.
type DataChange = pod.DataChange

// Listing has what a [DataChecker] has listed. It is internal to nodelet.
type Listing = pod.Listing

// Connections has the counters that a [DataChecker] reads. It is internal to nodelet.
type Connections = pod.Connections

// Limits are the back-off periods, each a [time.Duration]. A delay doubles after each failure.
//
//	BackoffInitial, BackoffMax  the first and the longest delay of a restart
//	BackoffReset                how long a container must run before the delay returns to BackoffInitial
//	PullInitial, PullMax        the first and the longest delay after a failed pull
type Limits = plan.Limits

// Action is one operation of a sync, such as starting a container. Its String method describes it.
//
//	Op           the operation, with a String method
//	Container    string  the container's name; empty for sandboxes and volumes
//	ID           string  the container or sandbox in the runtime
//	Attempt      uint32  of the container or sandbox to create
//	Image        string  to pull, or to create a container from
//	GraceSeconds int64   of a stop
//
// The other fields are for the worker.
type Action = plan.Action

// ActionResult is the outcome of an [Action], which is in the field Action.
//
//	Err   error   nil after a success; see [runtime.ClassOf]
//	Image string  the resolved image of a pull
type ActionResult = plan.Result

// Event is a Kubernetes event about a pod or one of its containers. Its fields are strings.
//
//	Container  empty for the pod as a whole
//	Type       "Normal" or "Warning"
//	Reason     one word, such as "BackOff"
//	Message
//	Summary    for a failed action, a shorter Message that begins with the cause
type Event = plan.Event

// Mount is a HostPath that is mounted at a ContainerPath, and may be ReadOnly. See [runtime.Mount].
type Mount = pod.Mount

// Resources are CPURequest, CPULimit, MemoryRequest and MemoryLimit. See [runtime.Resources].
type Resources = pod.Resources

// ProbeTarget is one Kind of probe of one Container. See [probes.ProbeTarget].
type ProbeTarget = pod.ProbeTarget

// Scheduler runs goroutines and keeps time, with the methods Now, Go, WithTimeout and NewSignal. See [pleg.Scheduler].
type Scheduler = sched.Scheduler

// Signal wakes a goroutine of a [Scheduler], with the methods Notify and Wait. See [pleg.Signal].
type Signal = sched.Signal
