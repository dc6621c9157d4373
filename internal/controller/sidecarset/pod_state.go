package sidecarset

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/hotupgrade"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// PodState is the state of a pod with regard to one set.
type PodState struct {
	revision.View
	// Pod is the pod as declared.
	Pod *corev1.Pod
	// Describe returns the state of one of the pod's containers, in the form that package revision reads.
	Describe func(container string) revision.Container `json:"-"`
	// Injection is nil if the set is not injected into the pod.
	Injection *pod.Injection
	// StatusCurrent means that the running agent has observed the pod since the pod's latest change, so the observed fields below
	// are up to date.
	StatusCurrent bool
	// Containers holds all containers by name, including injected ones.
	Containers map[string]hotupgrade.ContainerState
	// ConfigHashes holds, by sidecar, the hash of the ConfigMap and Secret values that the sidecar would read in this pod with the
	// latest revision. It covers only the sidecars that restart when those values change. The hashes are part of the pod's target,
	// so a change of the values starts an update. A hash is "" if its ConfigMap or Secret is missing.
	ConfigHashes pod.ConfigHashes
	// IgnoresMountedSecrets means that the pod's present restart-on-change annotation is "true". A hash that lacks the mounted Secrets is
	// then not one of nodelet 0.6.0, and the pod needs the revision that names its sidecar.
	IgnoresMountedSecrets bool
	// BlockReason is why the latest revision cannot be applied to this pod, or "".
	BlockReason string
	// Awaited is the image or the object that BlockReason is about, if any.
	Awaited pod.Awaited
	// Required means that the pod must keep the set although the set no longer selects the pod.
	Required bool
	// Excluded is set if the pod must run without the set even if the set selects the pod.
	Excluded *Exclusion
	// Release is the release of the pod's workload that the pod does not get for now, because the rollout has not reached the pod
	// or the release has failed. It is nil if there is no such release, or if the pod does not have the set.
	Release *Release
	// Terminated means that the pod has completed or is terminating.
	Terminated bool
	// StoppedByUser means that `nodelet stop` or an annotation keeps the pod from running.
	StoppedByUser bool
	// OthersOnTrial means that the pod is unready, and that something other than this set may be the cause: no pod has been
	// available yet with the pod's own revision, or with its revision of another set.
	OthersOnTrial bool
	// DownByWorkload means that the pod is unready, and keeps a revision of its workload that has failed. The pod's unreadiness is
	// then not blamed on the set.
	DownByWorkload bool
	// IsChanging means that the pod's own update is pending, or that its workload is rolling out or starting a pod. The pod may then be
	// replaced, or the workload may soon spare it.
	IsChanging bool
	// SandboxCreated is when the pod last started, and LastStart when its last container did.
	SandboxCreated pod.Timestamp
	LastStart      time.Time
	// ReadySince is zero for a pod that is not ready. Unlike Since, it stays valid when the wall clock is stepped.
	ReadySince pod.Timestamp
	// Phase is the phase in the pod's status.
	// Ready is the value of the pod's Ready condition, but false while that rests on an early pass of a probe.
	// Since is when that condition last changed.
	Phase    corev1.PodPhase
	Ready    bool
	Since    time.Time
	Restarts int32
	Created  time.Time
}

// Exclusion explains why a pod runs without a set that selects it.
type Exclusion struct {
	Reason string
	// Failure is set if the pod's workload has failed with the set.
	Failure *apps.RevisionFailure
}

func (p *PodState) key() types.NamespacedName { return pod.KeyOf(p.Pod) }

// isObservable reports whether the state of the pod's containers shows how their revision behaves. It does not if the status is
// out of date, or if the pod is suspended.
func (p *PodState) isObservable() bool { return p.StatusCurrent && !p.Suspended }

// slotContainers returns the state of the two containers (slots) of a hot-upgrade sidecar.
func (p *PodState) slotContainers(sidecarName string) [2]hotupgrade.ContainerState {
	names := kruise.SlotNames(sidecarName)
	return [2]hotupgrade.ContainerState{p.Containers[names[0]], p.Containers[names[1]]}
}

// Reasons of events.
const (
	ReasonUpdate     = "SidecarUpdate"
	ReasonInjected   = "SidecarsInjected"
	reasonRolledBack = "SidecarRolledBack"
)

// ReasonNotUpgradable is the reason of the event that lists the immutable fields which block an update.
const ReasonNotUpgradable = "NotUpgradablePods"

// PodUpdate is an idempotent update of a pod's injection state. A nil To removes the set from the pod.
type PodUpdate struct {
	Key    types.NamespacedName
	To     *pod.Injection
	Events []plan.Event
}

// The states of a pod in the status of a set.
const (
	StateUpdated       = "Updated"
	StateOld           = "Old"           // waiting for the rollout
	StateUpdating      = "Updating"      // being updated, or not ready yet
	StateNotUpgradable = "NotUpgradable" // an immutable field has changed
	StateFailed        = "Failed"        // missed the progress deadline, or its hot upgrade or rollback has failed
	StateRolledBack    = "RolledBack"    // failed, and returned to its previous revision
	StateNotInjected   = "NotInjected"   // was running before the set was created
)

// PodUpdateStatus is one pod in the status of a set.
type PodUpdateStatus struct {
	Key   types.NamespacedName `json:"pod"`
	State string               `json:"state"`
	// From is the revision that the pod is being updated from. It is empty unless an update is in progress.
	// To is the revision that the pod has or is being updated to.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
	// Slots maps each hot-upgrade container to its serving slot and, during an upgrade, the phase.
	Slots map[string]string `json:"slots,omitempty"`
	Since time.Time         `json:"since,omitzero"`
	Error string            `json:"error,omitempty"`
	// Awaited is [PodState.Awaited].
	Awaited pod.Awaited `json:"-"`
}
