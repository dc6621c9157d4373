package revision

import (
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Input is what [Judge] needs besides the history.
type Input struct {
	Desired Desired
	Pods    []Pod
	// Retain is a template whose revision must be kept although no pod has it, or "".
	Retain string
	// AwaitsHook means that no pod may get the desired revision yet, because a Helm hook has not succeeded.
	AwaitsHook bool
	// Withdrawn means that the pods lose the desired revision of a SidecarSet with the failed release of their workload.
	Withdrawn bool
	// OnFailure is the value of [apps.OnFailureAnnotation], or "".
	OnFailure string
	// Deadline is how long a revision may take to become available, zero for no limit.
	Deadline time.Duration
	// SharesData means that all pods have the same volumes, so that what one has migrated concerns the others too.
	SharesData bool
	// These may be nil. SetVersion identifies the desired revision of a SidecarSet.
	Neighbours func(of types.NamespacedName) Neighbours
	SetVersion func(name string) string

	Now pod.Timestamp
}

// Neighbours describes the pods of the other workloads in the file of a pod.
type Neighbours struct {
	// Starting names one that runs, and has neither been ready nor crashed.
	Starting string
	// Crashed names those that have crashed before they were ready, or have been rolled back.
	Crashed []string
}

// View is what the pod manager knows of a pod, for its workload and its SidecarSets alike.
type View struct {
	UID types.UID
	// InspectedAt is when the runtime last confirmed the pod's status.
	InspectedAt pod.Timestamp
	// Unobserved means that the runtime has not been inspected yet, and Suspended that the pod must not run.
	Unobserved, Suspended bool
}

// Pod is a pod with the containers that it has from one workload or SidecarSet.
type Pod struct {
	View
	Key types.NamespacedName
	// Template is the ID of the pod's template, and Reached means that this is the desired one.
	Template string
	Reached  bool
	// ReadySince is zero unless the whole pod is ready and runs its template. It is available MinReady later.
	ReadySince pod.Timestamp
	MinReady   time.Duration
	// Down means that the pod is not ready, with whatever containers it runs. OthersMayBeAtFault means that others may be the reason,
	// so that the deadline covers only these containers.
	Down, OthersMayBeAtFault bool
	// Unadmitted means that the pod waits for admission, such as for room on the node.
	Unadmitted bool
	// Surge marks a workload's extra pod, which takes nothing down.
	Surge bool
	// HasDesiredValues means that the pod has started from the desired values, and that only their hashes distinguish its
	// template from the desired one.
	HasDesiredValues bool
	// Returned is why and when the pod has gone back by itself from a hot upgrade that no other pod has completed, or nil.
	Returned   *Failure
	Containers []Container
	// Sets names the SidecarSets in a workload's pod, and is nil if they are unknown. Sidecars has the containers of those
	// that are not on trial themselves, for which the workload answers.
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
	// the next one would start from. Uses is that instance's [pod.Container.Uses].
	ID string
	Start
	Uses string
	// Next has the values that the next instance would start from. It is set only if the pod is not ready.
	Next pod.Inputs
	// Assumed has today's values if an earlier release created the instance, and they are not known to have changed.
	Assumed pod.Inputs

	// Init marks a regular init container, which is Ready when it has completed. HasData means that the container can
	// write to a volume that outlasts the pod.
	Init, HasData bool
	// MayHaveCompleted covers the runs of an init container in earlier sandboxes too, and one that a reboot cut off.
	MayHaveCompleted bool
	// Started means that an instance has run in the pod's present sandbox. Pulling means that the first waits for its image.
	Started, Pulling, Ready bool
	// RunningSince is zero unless an instance is running. LongestRun covers those that have ended.
	RunningSince time.Time
	LongestRun   time.Duration
	// Crashes has the last two in the present sandbox, oldest first.
	Crashes []Crash
	// StartingSibling names another container of the pod that runs, and has neither been ready nor crashed.
	StartingSibling string
	// CreateError is why repeated attempts to create the container have failed, or "".
	CreateError string
	// Blocked is why it cannot start although its revision is not at fault, such as a failed pull or a missing object.
	Blocked string
	// TagLost means that it is blocked because its tag yields no image. Like a moved tag, that is a trial.
	TagLost bool
	LogPath string
}

// Crash is an exit that the node has not caused, or a kill for memory or by a probe.
type Crash struct {
	ContainerID string
	Attempt     uint32
	At          pod.Timestamp
	// Clean marks an unforced exit with code 0, which is no crash once the revision has been available.
	Clean bool
	// Reason is, for example, "code 1 (Error)".
	Reason string
}

func (p *Pod) name() string { return p.Key.Name }
func (p *Pod) ready() bool  { return !p.ReadySince.IsZero() }
