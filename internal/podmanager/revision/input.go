package revision

import (
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/minready"
)

// Input is what [Judge] needs besides the history.
type Input struct {
	Desired Desired
	Pods    []Pod
	// Retain is a template whose revision must be kept although no pod has it, or "".
	Retain string
	// AwaitsHook means that no pod may get the desired revision yet, because a Helm hook has not succeeded.
	AwaitsHook bool
	// Partial means that some pods must not get the desired revision yet. It does not become good until then, because they
	// start from the last good one.
	Partial bool

	// OnFailure is the value of [apps.OnFailureAnnotation], or "".
	OnFailure string
	// Deadline is how long a revision may take to become available, zero for no limit. With DeadlineRestores, missing it
	// overrides the rule for data.
	Deadline         time.Duration
	DeadlineRestores bool

	// SharesData means that all pods have the same volumes, so that what one has migrated concerns the others too.
	SharesData bool

	// Neighbours may be nil.
	Neighbours Neighbours
	Now        pod.Timestamp
}

// Pod is the state of one pod with regard to one workload or SidecarSet.
type Pod struct {
	// Readiness has a zero ReadySince unless the whole pod is ready and runs its template.
	minready.Readiness
	// Down means that the pod is not ready, with whatever containers it runs.
	Down bool
	// MinReady is how long it must be ready to be available.
	MinReady time.Duration
	UID      types.UID
	// Template is the ID of the pod's template, and Reached means that this is the desired one.
	Template string
	Reached  bool
	// Unobserved means that the runtime has not been inspected yet, and Suspended that the pod must not run.
	Unobserved, Suspended bool
	// Unadmitted means that the pod waits for admission, such as for room on the node.
	Unadmitted bool
	// Surge marks an extra pod, which takes nothing down while it waits.
	Surge bool
	// OnlyChange means that nothing else is on trial in the pod. The deadline then applies to the whole pod, because a
	// revision can also break the containers of another, or add a readiness gate.
	OnlyChange bool
	// Failure needs no further evidence: the pod has failed a hot upgrade that no other pod has completed, or the
	// rollback of another revision needs this one to go back too.
	Failure *Failure
	// ScratchUsedSince is the earliest start of a running container of the whole pod that can write to an emptyDir.
	ScratchUsedSince time.Time
	// Containers are those of the workload or the SidecarSet.
	Containers []Container
	// Sets names the SidecarSets in a workload's pod, and is nil if they are unknown. Sidecars has the containers of those
	// that have no revision of their own to fail.
	Sets     []string
	Sidecars []Container
}

// Container is the state of one container. It describes only instances that have the container's current spec.
type Container struct {
	// Name is the name in the template, and NameInPod differs from it for a slot of a hot upgrade.
	Name, NameInPod string
	// Set and Deadline are the name and the progress deadline of its SidecarSet, for one of [Pod.Sidecars].
	Set      string
	Deadline time.Duration
	// ID is that of the latest instance, or "". Start is what it started from or, if the container cannot be created, what
	// the next one would start from.
	ID string
	Start
	// Next has the values that the next instance would start from. It is set only if the pod is not ready.
	Next pod.Inputs
	// ReloadFailedAt is when the pod became unready, if the container is running and a volume shows it other ConfigMap values
	// than it started from. It may have reloaded them.
	ReloadFailedAt time.Time
	// Assumed has today's values if an earlier release created the instance, and they are not known to have changed.
	Assumed pod.Inputs

	// Init marks a regular init container, which is Ready when it has completed. HasData means that the container can
	// write to a claim or a host path, and HasScratch to an emptyDir.
	Init, HasData, HasScratch bool
	// MayHaveCompleted covers the runs of an init container in earlier sandboxes too, and one with data that a reboot cut off.
	MayHaveCompleted bool
	// Started means that an instance has run in the pod's present sandbox. Pulling means that the next waits for its image.
	Started, Pulling, Ready bool
	// RunningSince is zero unless an instance is running. LongestRun covers those that have ended.
	RunningSince time.Time
	LongestRun   time.Duration
	// SiblingStartingSince is the latest start of another container of the pod that is unready and has not crashed, or zero.
	SiblingStartingSince time.Time
	// Exits has the last two exits, oldest first, without those that a stop, an eviction, a reboot or the runtime caused.
	Exits []Exit
	// InBackoff means that it waits before its next restart.
	InBackoff bool
	// CreateError is why repeated attempts to create the container have failed, or "".
	CreateError string
	// Blocked is why it cannot start although its revision is not at fault, such as a failed pull or a missing object.
	Blocked string
	// TagLost means that it is blocked because its tag yields no image. Like a moved tag, that is a trial.
	TagLost bool
	LogPath string
}

// CrashLoops reports whether the container waits for a restart after its second exit in a row.
func (c Container) CrashLoops() bool { return c.InBackoff && len(c.Exits) > 1 }

// Exit is one exit of a container.
type Exit struct {
	ContainerID string
	Attempt     uint32
	StartedAt   time.Time
	// Killed means that it ran out of memory or failed a probe.
	Killed bool
	// Reason is, for example, "code 1 (Error)".
	Reason string
}

func (p *Pod) name() string { return p.Pod.Name }
func (p *Pod) ready() bool  { return !p.ReadySince.IsZero() }
