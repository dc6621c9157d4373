package pod

import (
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Record is the state that a worker keeps for its pod. Fields with a JSON name are stored and survive an agent restart.
// The others are a cache: losing them costs time, never correctness.
//
// A Record has value semantics: clone it before modifying it.
type Record struct {
	Phase Phase `json:"phase"`
	// Started is when the agent first accepted the pod; activeDeadlineSeconds
	// and status.startTime count from it.
	Started Timestamp `json:"started"`
	// CorrectedStart replaces Started for activeDeadlineSeconds after a clock step. Started itself is constant (INV-28).
	CorrectedStart Timestamp `json:"correctedStart,omitzero"`
	// Sandbox is the state of the pod's sandboxes.
	Sandbox SandboxRecord `json:"sandbox"`
	// Initialized identifies the sandbox in which the init containers completed.
	Initialized Initialization `json:"initialized"`
	// Containers holds containers of all kinds by name.
	Containers map[string]ContainerRecord `json:"containers,omitempty"`
	// Stop is set once termination was requested, and never cleared.
	Stop *Stop `json:"stop,omitempty"`
	// Suspension is set while the pod is suspended.
	Suspension *Suspension `json:"pause,omitempty"`
	// RestartAll is set while all containers are being restarted in place.
	RestartAll *RestartAll `json:"restartAll,omitempty"`
	// PendingResize is set while a resize is deferred or infeasible, and Resizing while one is in progress.
	PendingResize *PendingResize `json:"pendingResize,omitempty"`
	Resizing      *Resizing      `json:"resizing,omitempty"`
	// Restart is the state of the latest request to restart containers in place. It is nil before the first sync.
	Restart *Restart `json:"restart,omitempty"`
	// InPlace is set while an in-place update keeps the readiness gate InPlaceGate False.
	InPlace *InPlace `json:"inPlace,omitempty"`
	// Outcome is the terminal phase. It may be decided before the containers have stopped, and then never changes.
	Outcome *Outcome `json:"outcome,omitempty"`
	// Status is the last published status. Conditions take their transition
	// times from it.
	Status *corev1.PodStatus `json:"status,omitempty"`
	// TornDown means that the pod's volumes and directories are released.
	TornDown bool `json:"tornDown,omitempty"`

	// SandboxBlocked blocks sandbox creation and in-place updates of a pod restored from disk, until its record
	// is known to be up to date, or its wait for the cluster has expired.
	SandboxBlocked bool `json:"-"`
	// VolumesReady means that this agent process has set up the volumes.
	VolumesReady bool `json:"-"`
	// VolumesOf is the comma-separated list of those volumes.
	VolumesOf string `json:"-"`
	// VolumesFailure is the last failure to set up or tear down volumes.
	VolumesFailure *Failure `json:"-"`
	// VolumesWanted is the desired generation of the volumes' content, and VolumesFresh the last one written.
	// RefreshFailure is the last failure to write it.
	VolumesWanted  uint32   `json:"-"`
	VolumesFresh   uint32   `json:"-"`
	RefreshFailure *Failure `json:"-"`
}

// SandboxRecord is the worker's state for the sandboxes of a pod.
type SandboxRecord struct {
	// Attempts is the number of sandboxes ever seen: the next attempt number.
	Attempts uint32 `json:"attempts"`
	// IPs are the last known addresses, kept after the sandbox died (INV-17).
	IPs []string `json:"ips,omitempty"`
	// Failure is the last failure to create a sandbox.
	Failure *Failure `json:"failure,omitempty"`
	// StopFailure is the last failure to stop or remove a sandbox.
	StopFailure *Failure `json:"-"`
	// Stopped lists the sandboxes that this agent process has stopped. Even a sandbox that is not ready must be
	// stopped, to release its network.
	Stopped []string `json:"-"`
	// Until is the deadline for containers to stop while the sandbox is being replaced, and otherwise zero.
	Until Timestamp `json:"until,omitzero"`
	// Applied holds the resources of a resized sandbox, and is nil before the first resize. ResizeFailure is the last
	// failure to resize it.
	Applied       *AppliedResources `json:"given,omitempty"`
	ResizeFailure *Failure          `json:"-"`
	// Abandoned is the latest sandbox that was given up because a container had failed to start in place. No container was running
	// then, so the end of that sandbox has caused no exit.
	Abandoned string `json:"abandoned,omitempty"`
	// Announced is the sandbox for which the SandboxChanged event was recorded.
	Announced string `json:"-"`
}

// Initialization identifies the sandbox and boot in which the init containers completed. They must run again in any
// other.
type Initialization struct {
	SandboxID string `json:"sandboxID,omitempty"`
	BootID    string `json:"bootID,omitempty"`
}

// The exit code and reason of a container whose exit was not observed (INV-12).
const (
	ExitCodeLost        = 137
	ReasonStatusUnknown = "ContainerStatusUnknown"
)

// containerd's reasons for a container that failed to start, and for one that the kernel killed for its memory.
const (
	ReasonStartError = "StartError"
	ReasonOOMKilled  = "OOMKilled"
)

// The exit codes of a process terminated by SIGKILL or SIGTERM.
const (
	exitKilled     = 128 + 9
	exitTerminated = 128 + 15
)

// Exit is the termination state of a container instance.
type Exit struct {
	ContainerID string    `json:"containerID"`
	SandboxID   string    `json:"sandboxID,omitempty"`
	Attempt     uint32    `json:"attempt"`
	ExitCode    int32     `json:"exitCode"`
	Reason      string    `json:"reason,omitempty"`
	Message     string    `json:"message,omitempty"`
	StartedAt   time.Time `json:"startedAt,omitzero"`
	FinishedAt  time.Time `json:"finishedAt,omitzero"`
	// At is FinishedAt as a Timestamp, which is safe against clock steps.
	At Timestamp `json:"at"`
	// Image, ImageID and Hash are the [Definition] of the instance.
	Image   string `json:"image,omitempty"`
	ImageID string `json:"imageID,omitempty"`
	Hash    string `json:"hash,omitempty"`
	// Replaced means that the instance was stopped for replacement and had not failed a probe, so its exit code does
	// not indicate a failure.
	Replaced bool `json:"replaced,omitempty"`
	// Unhealthy means that the instance was stopped because it had failed a probe or its postStart hook.
	Unhealthy bool `json:"unhealthy,omitempty"`
	// Inputs are those of the instance.
	Inputs Inputs `json:"inputs,omitzero"`
}

// HasExternalCause reports whether the exit had an external cause: the instance was stopped or killed, could not be started,
// or was lost in a reboot.
func (e *Exit) HasExternalCause() bool {
	switch {
	case e.Reason == ReasonOOMKilled:
		return false
	case e.Reason == ReasonStartError, e.IsLost():
		return true
	}
	return e.Replaced || e.ExitCode == exitKilled || e.ExitCode == exitTerminated
}

// IsLost reports whether it is unknown how the instance ended, as after a reboot or a fault of the runtime.
func (e *Exit) IsLost() bool { return e.Reason == ReasonStatusUnknown || e.Reason == "Unknown" }

// IsCrash reports whether a container created from the spec c exited by itself in the given sandbox.
func (e *Exit) IsCrash(c *corev1.Container, sandboxID string) bool {
	return e.SandboxID == sandboxID && !e.HasExternalCause() && e.Hash == ContainerHash(c)
}

// ContainerRecord is the worker's state for one container across its instances: the CRI containers created for it, one
// per restart.
type ContainerRecord struct {
	// Attempts is the number of instances ever seen: the next attempt number,
	// the next restartCount and the next log file index (INV-11).
	Attempts uint32 `json:"attempts"`
	// Retry means that the next instance reuses the last attempt number, because that start was interrupted.
	Retry bool `json:"retry,omitempty"`
	// Running is the ID of the instance last seen running, if any. If it disappears from the runtime, its exit status
	// is unknown (INV-12).
	Running string `json:"running,omitempty"`
	// RunningIn is the sandbox of that instance.
	RunningIn string `json:"runningIn,omitempty"`
	// RunningSpec is that instance's image and spec hash, which a power failure can make the runtime forget.
	RunningSpec Definition `json:"runningAs,omitzero"`
	// LaunchedIn is the sandbox in which the container stopped waiting for those of a higher OpenKruise launch
	// priority.
	LaunchedIn string `json:"launchedIn,omitempty"`
	// Exit is the latest known exit. It keeps a completed container from running again after the runtime has removed
	// it.
	Exit *Exit `json:"exit,omitempty"`
	// Previous is the exit before Exit. It is the last termination state of a terminated container.
	Previous *Exit `json:"previous,omitempty"`
	// Replacing is the instance that is being stopped for replacement, for example by an in-place update or after a
	// failed probe. A new one starts regardless of its exit code.
	Replacing string `json:"replacing,omitempty"`
	// UseImageEntrypoint means that the placeholder container of a SidecarSet hot upgrade cannot run the sidecar's
	// command.
	UseImageEntrypoint bool `json:"imageCommand,omitempty"`
	// Swap is the latest in-place image update, or nil.
	Swap *Swap `json:"swap,omitempty"`
	// StartInPlace is set from a start in place of a workload's container until that start is known to have succeeded.
	StartInPlace StartInPlace `json:"startInPlace,omitzero"`
	// Baseline covers the runs of the container's latest image. Check is the answer to a [CheckRequest], which a restarted agent finds again.
	Baseline Baseline    `json:"watch,omitzero"`
	Check    CheckResult `json:"-"`
	// AdoptedConfig applies only to the instance that it names.
	AdoptedConfig AdoptedConfig `json:"adoptedConfig,omitzero"`
	// Probed holds the probe results, which apply only to the instance that they name (INV-10).
	Probed ProbeResults `json:"probed,omitzero"`
	// PostStart and PreStop are the hook states of the newest instance.
	PostStart HookRun `json:"postStart,omitzero"`
	PreStop   HookRun `json:"preStop,omitzero"`
	// Applied holds the resources of a resized instance, and is nil before the first resize.
	Applied *AppliedResources `json:"given,omitempty"`
	// MemoryFailure and CPUFailure are the last resize failures. They are separate so that one resource does not delay
	// the other.
	MemoryFailure *Failure `json:"-"`
	CPUFailure    *Failure `json:"-"`
	// Backoff delays restarts.
	Backoff Backoff `json:"backoff"`
	// Failure is the last failure to pull, create or start.
	Failure *Failure `json:"failure,omitempty"`
	// FormerFailure is the last failure to create or start the container with its previous image.
	FormerFailure *Failure `json:"-"`
	// StopFailure counts failed attempts to stop the running instance.
	StopFailure *Failure `json:"-"`
	// StartFailed is the instance that the runtime refused to start. A start error on any other instance means that the
	// call was interrupted.
	StartFailed string `json:"-"`
	// Pulled is the image that is ready for the next instance.
	Pulled Pulled `json:"-"`
}

// Next returns the attempt number of the next instance.
func (c *ContainerRecord) Next() uint32 {
	if c.Retry && c.Attempts > 0 {
		return c.Attempts - 1
	}
	return c.Attempts
}

// Pulled is an image that was resolved or pulled for one attempt.
type Pulled struct {
	Image    string // from the spec
	PinnedID string // from the container's pin, if any
	Ref      string // resolved by the runtime
	Attempt  uint32
	Early    bool // the tag may still move, so it is resolved again for the start
}

// Backoff is the CrashLoopBackOff state of a container.
type Backoff struct {
	// Key identifies the image, resources and spec hash. A change resets the back-off.
	Key string `json:"key,omitempty"`
	// Delay is the wait after the next exit.
	Delay time.Duration `json:"delay,omitempty"`
	// Updated is when Delay last grew; the entry expires after the reset window.
	Updated Timestamp `json:"updated"`
	// Charged is the ID of the last exited container that Delay accounts for, so that no exit is counted twice.
	Charged string `json:"charged,omitempty"`
	// Announced is the exited instance for which the BackOff event was recorded.
	Announced string `json:"announced,omitempty"`
}

// Failure is the error and retry state of a failed operation.
type Failure struct {
	Class   Class  `json:"class"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
	// Cause is empty if an older version has stored the failure.
	Cause Cause `json:"cause,omitzero"`
	// Key identifies the operation, such as the pull of one image. A different key resets Count.
	Key   string    `json:"key,omitempty"`
	Count int       `json:"count"`
	Since Timestamp `json:"since"`
	// Until is when to try again.
	Until Timestamp `json:"until"`
	// Announced is the Count at which the BackOff event of a pull was last recorded.
	Announced int `json:"announced,omitempty"`
}

// Stop is the stored state of a termination request.
type Stop struct {
	RequestedAt  Timestamp `json:"requestedAt"`
	GraceSeconds int64     `json:"graceSeconds"`
	// Deadline is the end of the grace period. It survives restarts, and moves later only while GracePending is set (INV-5).
	Deadline Timestamp `json:"deadline"`
	// GracePending means that the grace period begins when a hook or a signal can be delivered. Deadline is an estimate until then.
	GracePending bool `json:"gracePending,omitempty"`
	// Delete means that the pod is no longer desired and must be removed completely.
	Delete bool `json:"delete,omitempty"`
	// Disrupts means that the node terminated the pod, for example by eviction. The pod fails regardless of its exit
	// codes.
	Disrupts bool `json:"disrupts,omitempty"`
	// JobDone means that the main containers completed while job sidecars were still running.
	JobDone bool `json:"jobDone,omitempty"`
	// Reason and Message are copied to the pod status. They are empty for a pod that completed by itself.
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
}

// RestartAll is a restart of all containers of a pod in its sandbox.
type RestartAll struct {
	// Trigger and TriggerID are the name and ID of the container whose exit caused the restart.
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

// Deletion returns the termination request if the pod is being deleted, and otherwise nil.
func (r Record) Deletion() *Stop {
	if r.Stop == nil || !r.Stop.Delete {
		return nil
	}
	return r.Stop
}

// Clone returns a copy that can be modified. Values behind pointers and slices are shared, and must never be modified
// in place.
func (r Record) Clone() Record {
	r.Containers = maps.Clone(r.Containers)
	return r
}

// Container returns the record of the named container, or the zero value.
func (r *Record) Container(name string) ContainerRecord { return r.Containers[name] }

// SetContainer sets the record of the named container. r must be a clone.
func (r *Record) SetContainer(name string, c ContainerRecord) {
	if r.Containers == nil {
		r.Containers = map[string]ContainerRecord{}
	}
	r.Containers[name] = c
}

// StopRequest asks a worker to terminate its pod.
type StopRequest struct {
	// GraceSeconds, if set, overrides the pod's grace period.
	GraceSeconds *int64
	Delete       bool
	// Disrupts means that the node initiates the termination, as in an eviction.
	Disrupts bool
	Reason   string
	Message  string
}

// Merge combines two requests. The shorter grace period and the first reason win, and a flag is set if either request
// sets it.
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
