package revision

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/controller/repair"
	"nodelet.dev/nodelet/internal/pod"
)

// Input describes a workload, or a SidecarSet within one workload, at the moment of a call of [Judge].
type Input struct {
	Desired Desired
	Pods    []Pod
	// Retain is a template whose good revision must be kept although no pod has that template, or "".
	Retain string
	// AwaitsHook means that no pod may get the desired revision yet, because a Helm hook has not succeeded.
	AwaitsHook bool
	// Withdrawn is set for a SidecarSet whose new configuration reached the pods together with a release of their workload, when that
	// release has failed. The pods then lose the set's new configuration too.
	Withdrawn bool
	// OnFailure is the value of the annotation [pod.OnFailureAnnotation]: "Hold" forbids a rollback, and "Rollback" allows it even
	// after a migration of data. It is "" by default.
	OnFailure string
	// Deadline is how long a revision may take to become available. Zero means no limit, as for a paused workload.
	Deadline time.Duration
	// IsExclusive means that the manifest asks for one version at a time, as a StatefulSet and the strategy Recreate do. The older
	// version may then be unable to use an outside database that the newer version has changed.
	IsExclusive bool
	Hooks       Hooks
	// Neighbours describes the other workloads in the manifest file of a pod. It may be nil.
	Neighbours func(of types.NamespacedName) Neighbours
	// SetVersion returns a value that changes with every edit of the named SidecarSet. It may be nil.
	SetVersion func(name string) string
	// RepairSince returns the repair that the desired template begins or ends, compared with the template of the given ID. It is a
	// function because a call of Judge may change the good revision. It may be nil.
	RepairSince func(template string) repair.Repair

	Now pod.Timestamp
}

// Hooks describes the upgrade hooks in the manifest of a workload. Its numbers are those of the application's releases.
type Hooks struct {
	// Release is the latest release that has such a hook.
	Release int
	// Started names a hook that has started for the release StartedFor. No hook has started for a later release.
	Started    string
	StartedFor int
	// PostStartedFor is the latest release for which a post-upgrade hook has started.
	PostStartedFor int
}

// Neighbours describes the pods of the other workloads in the same manifest file. A pod may depend on them, as a server depends on
// its database.
type Neighbours struct {
	// Starting names a pod that is running, and has neither been ready nor crashed. It is "" if there is no such pod.
	Starting string
	// Crashed names the pods that have crashed before they were ready, or whose release has failed.
	Crashed []string
}

// View is what the pod manager knows about a pod. The pod's workload and its SidecarSets get the same View.
type View struct {
	UID types.UID
	// InspectedAt is when the runtime last confirmed the pod's status.
	InspectedAt pod.Timestamp
	// Unobserved means that the agent has not inspected the pod since it started.
	Unobserved bool
	// Suspended means that the pod must not run, as after nodelet stop or during a drain.
	Suspended bool
}

// Pod is a pod with the containers that it has from one workload or SidecarSet.
type Pod struct {
	View
	Key types.NamespacedName
	// Template is the ID of the template that the pod has.
	Template string
	// Reached means that the rollout has given the pod the desired template.
	Reached bool
	// ReadySince is zero unless the whole pod is ready and runs its template.
	ReadySince pod.Timestamp
	// MinReady is how long the pod must stay ready to be available.
	MinReady time.Duration
	// Down means that the pod is not ready, whichever container is the reason.
	Down bool
	// OthersMayBeAtFault is set for a SidecarSet if the pod may be down because of containers that are not the set's. The deadline
	// then runs only while a container of the set is unready.
	OthersMayBeAtFault bool
	// LastStart is set for a SidecarSet. It is when the last container of the whole pod has started.
	LastStart time.Time
	// Unadmitted means that the pod waits for admission, such as for room on the node.
	Unadmitted bool
	// Stopping means that an old container has yet to exit.
	Stopping bool
	// Listens means that the pod has listened on a target port of a Service. AwaitsListener means that the pod is Down only because
	// it does not listen there.
	Listens, AwaitsListener bool
	// ListensElsewhere is [apps.Listening.Elsewhere].
	ListensElsewhere string
	// StoppedByUser means that `nodelet stop` or an annotation keeps a workload's pod from running.
	StoppedByUser bool
	// Surge marks the extra pod in which a workload tries a release before it updates the regular pods.
	Surge bool
	// HasDesiredValues means that the pod has started from the desired ConfigMap and Secret values, and that its template differs
	// from the desired template only in the hashes of those values.
	HasDesiredValues bool
	// Returned is set if a hot upgrade has failed in this pod before any other pod had completed it. A hot upgrade goes back inside
	// its pod, without a decision of this package. The Failure says why and when.
	Returned   *Failure
	Containers []Container
	// Sets names the SidecarSets in a workload's pod. It is nil if they are unknown.
	Sets []string
	// Sidecars has the containers of those SidecarSets, except the containers of a set that is on trial itself. A crash of one of
	// these containers counts against the workload's release.
	Sidecars []Container
}

// Container is the state of one container. An instance is one run of the container, which the runtime knows by its own ID. Only
// the instances that have the container's current spec are described.
type Container struct {
	// Name is the name in the template. NameInPod differs from Name for a slot of a hot upgrade.
	Name, NameInPod string
	// Set is the name of the SidecarSet of a container in [Pod.Sidecars], and Deadline is the progress deadline of that set.
	Set      string
	Deadline time.Duration
	// ID is the ID of the latest instance, or "".
	ID string
	// ExitedID is the ID of the last instance that has exited, or "". That instance becomes the latest instance again if its successor
	// is removed without having run, or if the container's start is no longer blocked.
	ExitedID string
	// ExitedInputs is what the instance ExitedID started from.
	ExitedInputs pod.Inputs
	// Start is what the latest instance started from. If the container cannot be created, Start is what it would start from.
	Start
	// Uses is the hash of the values that the latest instance read at its start; see [pod.Container.Uses].
	Uses string
	// Next has the values that the next instance would start from. It is set only if the pod is not ready.
	Next pod.Inputs
	// Assumed is for an instance that an earlier nodelet version created without recording its values. It has the current values,
	// unless they are known to have changed since that instance started.
	Assumed pod.Inputs

	// Images is the [pod.ImagesOf] the container. Suppliers has the init containers among its [pod.CodeSources].
	Images    []string
	Suppliers []*corev1.Container
	// Init marks a regular init container, which counts as Ready when it has completed.
	Init bool
	// HasData means that the container can write to a volume that outlasts the pod: a claim, a hostPath or NFS, but not an emptyDir.
	HasData bool
	// Change and HasNoChange are the worker's answer to a [pod.CheckRequest]. Both are zero while there is no answer.
	Change      pod.DataChange
	HasNoChange bool
	// Started means that an instance has run in the pod's current sandbox, or in a sandbox that a failed start in place has ended.
	Started bool
	// Pulling means that the first instance waits for its image.
	Pulling bool
	Ready   bool
	// RunningSince is zero unless an instance is running.
	RunningSince time.Time
	// LongestRun is the longest time for which an instance ran before it exited.
	LongestRun time.Duration
	// Crashes has the last two crashes in those sandboxes, oldest first.
	Crashes []Crash
	// StartingSibling names another container of the pod that is running, and has neither been ready nor crashed.
	StartingSibling string
	// CreateError is why CreateAttempts attempts to create the container have failed, or "".
	CreateError string
	// Blocked is why the container cannot start although its revision is not at fault, such as a failed pull or a missing ConfigMap.
	Blocked string
	// Spec only serves to describe a failure, and may be nil.
	Spec *corev1.Container
	// Awaited is the image or the object that Blocked is about, if any.
	Awaited pod.Awaited
	// TagLost means that the container is blocked because its tag no longer yields an image. That begins a trial, as a tag that has
	// moved to another build does, so that the pod can go back to the image of the good revision.
	TagLost bool
	// PodUID identifies the container's pod, and LogPath is the log file of the latest instance.
	PodUID  types.UID
	LogPath string
}

// Crash is an exit of a container, or a kill for lack of memory or after a failed probe. An exit that the node has caused by an
// update, a stop, an eviction or a reboot is not a crash, and neither is an init container that completes.
type Crash struct {
	ContainerID string
	Attempt     uint32
	At          pod.Timestamp
	// Clean means that the container exited with code 0 by itself. If a pod has been available with the revision, such an exit does
	// not count as a crash, because some programs exit regularly by design.
	Clean bool
	// ByProbe means that the container was stopped after a failed liveness or startup probe.
	ByProbe bool
	// Reason is, for example, "code 1 (Error)". Quote is the runtime's message, if the command could not be started.
	Reason, Quote string
	// ShortReason is, for example, "code 1". It is "" if Reason says more than the exit code.
	ShortReason string
}

func (p *Pod) name() string { return p.Key.Name }
func (p *Pod) ready() bool  { return !p.ReadySince.IsZero() }
