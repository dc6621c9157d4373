package podmanager

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
)

// Effect is an action that the Manager's caller carries out.
type Effect interface{ effect() }

// Effects on pods.
type (
	// Start checkpoints a pod, unless it is already in the state file, and starts its worker.
	Start struct {
		pod.Instance
		Checkpointed bool
		// SpecHash is recorded on the pod's sandboxes and containers.
		SpecHash string
		// Observed is the runtime's view of the pod. New means that the runtime cannot have it yet.
		Observed pod.Observation
		New      bool
	}
	// Save checkpoints the specs of a pod. Its worker checkpoints the lifecycle state.
	Save struct{ pod.Instance }
	// UpdateWorker passes a change to the worker of a pod. Fields with the zero value change nothing.
	UpdateWorker struct {
		UID types.UID
		// Pod is another version of the pod, with its allocated resources.
		Pod *corev1.Pod
		// Resize means that a resize was decided or withdrawn. PendingResize is then why it is deferred or infeasible,
		// or nil if Pod has all desired resources.
		Resize        bool
		PendingResize *pod.PendingResize
		// Stop stops the pod permanently.
		Stop *pod.StopRequest
		// Suspend stops the pod's containers until an update has Resume.
		Suspend *pod.SuspendRequest
		Resume  bool
		// Retry ends the worker's back-off, because an object or a device that the pod needs has changed.
		Retry bool
		// AllowSandbox lets a pod that was restored from the state file create a sandbox.
		AllowSandbox bool
		// InspectAfter requests a report that is based on an inspection at or after this time.
		InspectAfter pod.Timestamp
	}
	// ClaimPorts reserves the host ports of a running pod.
	ClaimPorts struct{ Pod *corev1.Pod }
	// ReleasePodName means that a pod's name is free for its replacement, so the metrics under that name must be deleted.
	ReleasePodName struct {
		Key types.NamespacedName
		UID types.UID
	}
	// Forget removes the stored and cached state of a removed pod.
	Forget struct{ UID types.UID }
)

// Effects on the state file, images, events and metrics.
type (
	// ForgetSuspension removes a stored stop or eviction.
	ForgetSuspension struct {
		Key    types.NamespacedName
		Reason string
	}
	// PullImages lists the images to pull before pods are updated. Early has those of the workloads that still wait for a hook.
	PullImages struct {
		Images, Early map[string]prereq.PrePullOptions
	}
	// RecordEvent records an event of a pod or of a SidecarSet.
	RecordEvent struct {
		Object                corev1.ObjectReference
		Type, Reason, Message string
		Annotations           map[string]string
	}
	// Problem reports a declared object that cannot be applied.
	Problem struct{ objects.Problem }
	// CountRejection increments the admission rejection metric.
	CountRejection struct{ Reason string }
	// ResizeRequested records a change of a pod's desired resources in the metrics.
	ResizeRequested struct{ Before, After *corev1.Pod }
)

// Effects that publish status.
type (
	// Pending publishes why a pod has no worker yet. It applies until Start or NotPending.
	Pending struct {
		Pod *corev1.Pod
		Why pod.Wait
	}
	// ReportPendingToCluster reports to the cluster why one of its pods has not started.
	ReportPendingToCluster struct {
		Pod *corev1.Pod
		Why pod.Wait
	}
	// Reject publishes a pod that failed admission, until NotPending.
	Reject struct {
		Pod *corev1.Pod
		Why pod.Wait
	}
	// ConfirmDeletion confirms the deletion of a pod to its source.
	ConfirmDeletion struct{ Pod *corev1.Pod }
	// NotPending cancels Pending.
	NotPending struct{ Key pod.ObjectKey }
	// StatusUpdate publishes the parts of a pod's status that its worker does not know.
	StatusUpdate struct {
		UID types.UID
		pod.StatusOverlay
	}
	// NodeSuspended publishes why all pods are suspended. Why is empty when they resume.
	NodeSuspended struct{ Why string }
	// NodeSuspensionFinished reports that a drain or shutdown has finished. StillRunning lists the pods that timed out.
	NodeSuspensionFinished struct {
		Reason       string
		StillRunning []types.NamespacedName
	}
)

func (Start) effect()                  {}
func (Save) effect()                   {}
func (UpdateWorker) effect()           {}
func (ClaimPorts) effect()             {}
func (ReleasePodName) effect()         {}
func (Forget) effect()                 {}
func (ForgetSuspension) effect()       {}
func (PullImages) effect()             {}
func (RecordEvent) effect()            {}
func (Problem) effect()                {}
func (CountRejection) effect()         {}
func (ResizeRequested) effect()        {}
func (Pending) effect()                {}
func (ReportPendingToCluster) effect() {}
func (NotPending) effect()             {}
func (Reject) effect()                 {}
func (ConfirmDeletion) effect()        {}
func (StatusUpdate) effect()           {}
func (NodeSuspended) effect()          {}
func (NodeSuspensionFinished) effect() {}
