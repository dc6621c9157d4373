package pod

import (
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Record is what a worker remembers of its pod. Fields with a JSON name are
// durable: they must survive the agent. The others are cache: losing them costs
// time, never correctness.
//
// A record is a value: code that changes one clones it first.
type Record struct {
	Phase Phase `json:"phase"`
	// Started is when the agent first accepted the pod; activeDeadlineSeconds
	// and status.startTime count from it.
	Started Timestamp `json:"started"`
	// Sandbox is what is known of the pod's sandboxes.
	Sandbox SandboxRecord `json:"sandbox"`
	// Initialized says that the init containers are done, and for which sandbox.
	Initialized Initialization `json:"initialized"`
	// Containers is keyed by container name, whatever its kind.
	Containers map[string]ContainerRecord `json:"containers,omitempty"`
	// Stop is set once termination was requested, and never cleared.
	Stop *Stop `json:"stop,omitempty"`
	// Suspension is set while the pod is kept from running, nil otherwise.
	Suspension *Suspension `json:"pause,omitempty"`
	// RestartAll is set while all containers are being restarted in place.
	RestartAll *RestartAll `json:"restartAll,omitempty"`
	// PendingResize is the resize that the node has not granted, if there is one,
	// and Resizing the one that is being carried out.
	PendingResize *PendingResize `json:"pendingResize,omitempty"`
	Resizing      *Resizing      `json:"resizing,omitempty"`
	// Restart is the newest request to restart containers in place, and what became
	// of it; nil until the pod was first looked at.
	Restart *Restart `json:"restart,omitempty"`
	// InPlace is set while the pod is out of service since containers of it are swapped.
	InPlace *InPlace `json:"inPlace,omitempty"`
	// Outcome is the terminal phase once it is decided; it never changes then.
	Outcome *Outcome `json:"outcome,omitempty"`
	// Status is the last published status. Conditions take their transition
	// times from it.
	Status *corev1.PodStatus `json:"status,omitempty"`
	// TornDown says that volumes and directories of the pod are released.
	TornDown bool `json:"tornDown,omitempty"`

	// Held keeps a stored pod from creating a sandbox or swapping a container until the record is known to be current.
	Held bool `json:"-"`
	// VolumesReady says that the volumes are set up since the agent started.
	VolumesReady bool `json:"-"`
	// VolumesOf are the names of these volumes, separated by commas.
	VolumesOf string `json:"-"`
	// VolumesFailure is why setting up or tearing down volumes last failed.
	VolumesFailure *Failure `json:"-"`
	// VolumesWanted counts how often something changed that volumes are filled from,
	// and VolumesFresh is its value when they were last filled. RefreshFailure is why
	// that last failed.
	VolumesWanted  uint32   `json:"-"`
	VolumesFresh   uint32   `json:"-"`
	RefreshFailure *Failure `json:"-"`
}

// SandboxRecord is what is remembered of a pod's sandboxes.
type SandboxRecord struct {
	// Attempts is the number of sandboxes ever seen: the next attempt number.
	Attempts uint32 `json:"attempts"`
	// IPs are the last known addresses, kept after the sandbox died (INV-17).
	IPs []string `json:"ips,omitempty"`
	// Failure is why the last creation failed.
	Failure *Failure `json:"failure,omitempty"`
	// StopFailure is why stopping or removing a sandbox last failed.
	StopFailure *Failure `json:"-"`
	// Stopped are the sandboxes that were stopped since the agent started. One
	// that is not ready is stopped once more, since only that frees its network.
	Stopped []string `json:"-"`
	// Until is when the grace is used up of what still runs while the sandbox is
	// replaced, zero while it is not.
	Until Timestamp `json:"until,omitzero"`
	// Applied is what a ready sandbox was told of the resources of its pod, nil while that
	// is what it was made with. ResizeFailure is why telling it last failed.
	Applied       *AppliedResources `json:"given,omitempty"`
	ResizeFailure *Failure          `json:"-"`
	// Announced is the sandbox whose replacement was reported by an event.
	Announced string `json:"-"`
}

// Initialization binds "the init containers are done" to one sandbox in one
// boot, so that it is not believed of another.
type Initialization struct {
	SandboxID string `json:"sandboxID,omitempty"`
	BootID    string `json:"bootID,omitempty"`
}

// Exit code and reason that stand for an end that nobody saw (INV-12).
const (
	ExitLost   = 137
	ReasonLost = "ContainerStatusUnknown"
)

// ReasonStartError is what containerd gives an instance that it could not start.
const ReasonStartError = "StartError"

// The exit codes of a process that SIGKILL or SIGTERM ended.
const (
	exitKilled     = 128 + 9
	exitTerminated = 128 + 15
)

// Exit is how a container instance ended.
type Exit struct {
	ContainerID string    `json:"containerID"`
	SandboxID   string    `json:"sandboxID,omitempty"`
	Attempt     uint32    `json:"attempt"`
	ExitCode    int32     `json:"exitCode"`
	Reason      string    `json:"reason,omitempty"`
	Message     string    `json:"message,omitempty"`
	StartedAt   time.Time `json:"startedAt,omitzero"`
	FinishedAt  time.Time `json:"finishedAt,omitzero"`
	// At is FinishedAt on the clocks that survive a step and a restart.
	At Timestamp `json:"at"`
	// Image and ImageID are what the instance ran, and Hash is that of its definition.
	Image   string `json:"image,omitempty"`
	ImageID string `json:"imageID,omitempty"`
	Hash    string `json:"hash,omitempty"`
	// Replaced says that the instance was stopped so that another takes its place, and
	// not for a failed probe: its exit code says nothing of the container.
	Replaced bool `json:"replaced,omitempty"`
}

// FromOutside reports whether an instance ended by what was done to it, and not by itself: it
// was stopped or killed, could not be started, or was lost with its machine.
func (e *Exit) FromOutside() bool {
	switch e.Reason {
	case "OOMKilled":
		return false
	case ReasonLost, ReasonStartError, "Unknown":
		return true
	}
	return e.Replaced || e.ExitCode == exitKilled || e.ExitCode == exitTerminated
}

// CrashOf reports whether an instance of the given definition exited by itself in the given sandbox.
func (e *Exit) CrashOf(c *corev1.Container, sandboxID string) bool {
	return e.SandboxID == sandboxID && !e.FromOutside() && e.Hash == ContainerHash(c)
}

// ContainerRecord is what is remembered of one container of a pod.
type ContainerRecord struct {
	// Attempts is the number of instances ever seen: the next attempt number,
	// the next restartCount and the next log file index (INV-11).
	Attempts uint32 `json:"attempts"`
	// Retry says that the newest number belonged to an instance that never ran,
	// because its start was interrupted: the next instance takes it over.
	Retry bool `json:"retry,omitempty"`
	// Running is the instance last seen running, empty when there is none. When
	// it vanishes from the runtime its end is unknown (INV-12).
	Running string `json:"running,omitempty"`
	// RunningIn is the sandbox of that instance.
	RunningIn string `json:"runningIn,omitempty"`
	// RunningAs describes that instance, because a power failure can make the runtime forget it.
	RunningAs Definition `json:"runningAs,omitzero"`
	// LaunchedIn is the sandbox in which its turn came to start, where the containers
	// of the pod wait for one another.
	LaunchedIn string `json:"launchedIn,omitempty"`
	// Exit is the newest known end of an instance. Run-once work that has one is
	// not run again, whatever the runtime still lists.
	Exit *Exit `json:"exit,omitempty"`
	// Previous is the end before Exit: lastState while the newest is not running.
	Previous *Exit `json:"previous,omitempty"`
	// Replacing is the instance that is being stopped so that another takes its
	// place, by an image swap or after a failed probe: however it ends, a new one
	// starts.
	Replacing string `json:"replacing,omitempty"`
	// ImageCommand means that an idle slot cannot run its command, and runs the entrypoint of its image.
	ImageCommand bool `json:"imageCommand,omitempty"`
	// Swap is the newest image swap, nil when there was none.
	Swap *Swap `json:"swap,omitempty"`
	// Probed is what the probes concluded about the instance that it names. It is
	// void for any other (INV-10).
	Probed ProbeResults `json:"probed,omitzero"`
	// PostStart and PreStop are how far the hooks of the newest instance have come.
	PostStart HookRun `json:"postStart,omitzero"`
	PreStop   HookRun `json:"preStop,omitzero"`
	// Applied are the resources that a running instance was given, nil while they are
	// those that it was made with.
	Applied *AppliedResources `json:"given,omitempty"`
	// MemoryFailure and CPUFailure are why changing them last failed. They are two,
	// so that the one does not hold up the other.
	MemoryFailure *Failure `json:"-"`
	CPUFailure    *Failure `json:"-"`
	// Backoff delays restarts.
	Backoff Backoff `json:"backoff"`
	// Failure is why pulling, creating or starting last failed.
	Failure *Failure `json:"failure,omitempty"`
	// FormerFailure is why creating or starting it with the image that it had last failed.
	FormerFailure *Failure `json:"-"`
	// StopFailure counts failed attempts to stop the running instance.
	StopFailure *Failure `json:"-"`
	// StartFailed is the instance whose start the runtime refused. One that shows
	// a start error without that was interrupted, by the end of an agent.
	StartFailed string `json:"-"`
	// Pulled is the image that is ready for the next instance.
	Pulled Pulled `json:"-"`
}

// Next returns the number of the next instance.
func (c *ContainerRecord) Next() uint32 {
	if c.Retry && c.Attempts > 0 {
		return c.Attempts - 1
	}
	return c.Attempts
}

// Pulled is an image that was looked up or pulled for one attempt.
type Pulled struct {
	Image   string // as the spec has it
	Ref     string // what the runtime resolved it to
	Attempt uint32
}

// Backoff is the restart delay of a container (BO rows).
type Backoff struct {
	// Key is what the delay is bound to: another image or other resources reset it.
	Key string `json:"key,omitempty"`
	// Delay is the wait after the next exit.
	Delay time.Duration `json:"delay,omitempty"`
	// Updated is when Delay last grew; the entry expires after the reset window.
	Updated Timestamp `json:"updated"`
	// Charged is the exit for which Delay already grew: its restart is due.
	Charged string `json:"charged,omitempty"`
	// Announced is the exit for which the BackOff event was emitted.
	Announced string `json:"announced,omitempty"`
}

// Failure is a failed operation as data: shown in the status, and the reason
// for a wait.
type Failure struct {
	Class   Class  `json:"class"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
	// Key is what failed, such as an image; another key is another failure.
	Key   string    `json:"key,omitempty"`
	Count int       `json:"count"`
	Since Timestamp `json:"since"`
	// Until is when to try again.
	Until Timestamp `json:"until"`
	// Announced is the Count for which the back-off of a pull was told by an event.
	Announced int `json:"announced,omitempty"`
}

// Stop is a request to end the pod.
type Stop struct {
	RequestedAt  Timestamp `json:"requestedAt"`
	GraceSeconds int64     `json:"graceSeconds"`
	// Deadline is when the grace is used up. It survives restarts and only moves
	// to an earlier moment (INV-5).
	Deadline Timestamp `json:"deadline"`
	// Delete says that the pod left the desired set: nothing of it is to remain.
	Delete bool `json:"delete,omitempty"`
	// Disrupts says that the node ended the pod for reasons of its own, such as want
	// of memory: it has failed then, however its containers end.
	Disrupts bool `json:"disrupts,omitempty"`
	// JobDone says that the pod ends since its main containers are done, though others
	// ran on that are only there for them.
	JobDone bool `json:"jobDone,omitempty"`
	// Reason and Message go into the status when the pod did not end by itself.
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
}

// RestartAll is a restart of all containers of a pod in its sandbox.
type RestartAll struct {
	// Trigger is the container whose exit asked for it, and the instance.
	Trigger   string `json:"trigger"`
	TriggerID string `json:"triggerID"`
	// Started is when the restart began.
	Started Timestamp `json:"started"`
}

// Outcome is the terminal phase of a pod with reason and message.
type Outcome struct {
	Phase   corev1.PodPhase `json:"phase"`
	Reason  string          `json:"reason,omitempty"`
	Message string          `json:"message,omitempty"`
}

// Deletion returns the request to end a pod that nobody wants any more, or nil.
func (r Record) Deletion() *Stop {
	if r.Stop == nil || !r.Stop.Delete {
		return nil
	}
	return r.Stop
}

// Clone returns a copy that shares no mutable memory with r. What the pointers
// lead to is never changed in place, so it is shared.
func (r Record) Clone() Record {
	r.Containers = maps.Clone(r.Containers)
	return r
}

// Container returns what is remembered of the container called name.
func (r *Record) Container(name string) ContainerRecord { return r.Containers[name] }

// SetContainer stores what is remembered of the container called name. The
// record must be a clone.
func (r *Record) SetContainer(name string, c ContainerRecord) {
	if r.Containers == nil {
		r.Containers = map[string]ContainerRecord{}
	}
	r.Containers[name] = c
}

// StopRequest asks a worker to end its pod.
type StopRequest struct {
	// GraceSeconds overrides the pod's own grace; nil keeps it.
	GraceSeconds *int64
	Delete       bool
	// Disrupts says that the node ends the pod for reasons of its own.
	Disrupts bool
	Reason   string
	Message  string
}

// Merge returns the request that is at least as strict as both: the smaller
// grace, and deletion if either asks for it.
func (s StopRequest) Merge(other StopRequest) StopRequest {
	out := s
	if g := other.GraceSeconds; g != nil && (out.GraceSeconds == nil || *g < *out.GraceSeconds) {
		out.GraceSeconds = g
	}
	out.Delete = s.Delete || other.Delete
	out.Disrupts = s.Disrupts || other.Disrupts
	if out.Reason == "" {
		out.Reason, out.Message = other.Reason, other.Message
	}
	return out
}
