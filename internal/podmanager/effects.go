package podmanager

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// Effect is one thing to do.
type Effect interface{ effect() }

// What is done to pods.
type (
	// Start stores an instance, unless it is Stored, and starts its worker.
	Start struct {
		pod.Instance
		Stored bool
		// Observed is what is known to run of it. New says that nothing can.
		Observed pod.Observation
		New      bool
	}
	// Save stores another version of an instance. Its record is its worker's.
	Save struct{ pod.Instance }
	// Update gives a worker another version of its pod.
	Update struct{ Pod *corev1.Pod }
	// Resize is Update, and tells which resources the node does not grant, nil for none.
	Resize struct {
		Pod     *corev1.Pod
		Pending *pod.PendingResize
	}
	// Suspend keeps a pod from running, or lets it run where Why is nil.
	Suspend struct {
		UID types.UID
		Why *pod.SuspendRequest
	}
	// StopPod has a pod end for good.
	StopPod struct {
		UID     types.UID
		Request pod.StopRequest
	}
	// Retry tells a worker that what its pod waits for may have come.
	Retry struct{ UID types.UID }
	// Observe tells a worker what the runtime shows of its pod.
	Observe struct {
		UID      types.UID
		Observed pod.Observation
	}
	// ClaimPorts gives a pod that runs its host ports.
	ClaimPorts struct{ Pod *corev1.Pod }
	// FreeName tells that the next pod of a name is about to start, or may come.
	FreeName struct {
		Key types.NamespacedName
		UID types.UID
	}
	// Forget removes what is stored and known of a pod of which nothing is left.
	Forget struct{ UID types.UID }
)

// These are stored, pulled and told.
type (
	// ForgetSuspension removes what is stored of why a pod is suspended.
	ForgetSuspension struct {
		Key    types.NamespacedName
		Reason string
	}
	// SaveSidecarSets stores revisions by name, and the newest number of a slot unless it is
	// zero. SidecarSetsSaved tells how that went, before any other event.
	SaveSidecarSets struct {
		Put         map[string][]byte
		Drop        []string
		SlotVersion int64
	}
	// SaveWorkloads stores the states of workloads by the text of their key. WorkloadsSaved tells
	// how that went, before any other event.
	SaveWorkloads struct {
		Put  map[string][]byte
		Drop []string
	}
	// PullImages are the images that are to be pulled before pods are touched.
	PullImages struct{ Images map[string]pod.ImageNeed }
	// RecordEvent records an event of a pod or of a SidecarSet.
	RecordEvent struct {
		Object                corev1.ObjectReference
		Type, Reason, Message string
		Annotations           map[string]string
	}
	// Problem is something that a source wants and does not get.
	Problem struct{ objects.Problem }
	// Failure is something of the agent before that cannot be used.
	Failure struct{ Err error }
	// Rejected counts a pod that has to wait.
	Rejected struct{ Reason string }
	// ResizeRequested counts a pod whose user wants other resources.
	ResizeRequested struct{ Before, After *corev1.Pod }
)

// What others see.
type (
	// Pending shows a pod that has no instance yet, and why, until it is started or NotPending.
	Pending struct {
		Pod *corev1.Pod
		Why pod.Wait
	}
	// Reject shows a pod that failed since the node does not take it, until NotPending.
	Reject struct {
		Pod *corev1.Pod
		Why pod.Wait
	}
	// Deleted tells the source of a pod that is to be deleted that nothing is left of it.
	Deleted struct{ Pod *corev1.Pod }
	// NotPending takes Pending back.
	NotPending struct{ Key types.NamespacedName }
	// Describe shows what the worker of a pod does not know.
	Describe struct {
		UID types.UID
		pod.Description
	}
	// ShowWorkloads shows how far workloads are.
	ShowWorkloads struct{ Workloads []WorkloadView }
	// ShowSidecarSets shows how far the sets are.
	ShowSidecarSets struct{ Sets []SidecarSetView }
	// NodeSuspended shows why no pod is to run, empty when they are.
	NodeSuspended struct{ Why string }
	// NodeDown tells that the pods have ended for which a drain or a shutdown waited, but for
	// those that are out of time.
	NodeDown struct {
		Reason string
		Left   []types.NamespacedName
	}
)

// SidecarSetView is a set in force and how far it is.
type SidecarSetView struct {
	Set       *kruise.SidecarSet
	Status    kruise.Status
	Pods      []sidecarset.Row
	Revisions sidecarset.History
}

func (Start) effect()            {}
func (Save) effect()             {}
func (Update) effect()           {}
func (Resize) effect()           {}
func (Suspend) effect()          {}
func (StopPod) effect()          {}
func (Retry) effect()            {}
func (Observe) effect()          {}
func (ClaimPorts) effect()       {}
func (FreeName) effect()         {}
func (Forget) effect()           {}
func (ForgetSuspension) effect() {}
func (SaveSidecarSets) effect()  {}
func (SaveWorkloads) effect()    {}
func (ShowWorkloads) effect()    {}
func (PullImages) effect()       {}
func (RecordEvent) effect()      {}
func (Problem) effect()          {}
func (Failure) effect()          {}
func (Rejected) effect()         {}
func (ResizeRequested) effect()  {}
func (Pending) effect()          {}
func (NotPending) effect()       {}
func (Reject) effect()           {}
func (Deleted) effect()          {}
func (Describe) effect()         {}
func (ShowSidecarSets) effect()  {}
func (NodeSuspended) effect()    {}
func (NodeDown) effect()         {}
