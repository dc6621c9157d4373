package podmanager

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

// Event is something that happened.
type Event interface{ apply(m *Manager) }

// The events.
type (
	// Recovered is what the agent before this one left.
	Recovered struct {
		Pods    []pod.Instance
		Stopped map[types.NamespacedName]Stopped
		Evicted map[types.NamespacedName]Eviction
		// DrainedSince is empty unless the node is drained.
		DrainedSince string
		SidecarSets  SavedSidecarSets
		// Workloads are the states of workloads, encoded, by the text of their key.
		Workloads map[string][]byte
	}
	// Configured is a new configuration.
	Configured struct{ Config }
	// Delivered is the newest set of a source.
	Delivered struct {
		Set objects.Set
		// Changed are the objects that are others than before.
		Changed []objects.Ref
		// PriorityClasses are those of all sources, and Whitelist is the ConfigMap that says
		// which annotations SidecarSets may set, nil when there is none.
		PriorityClasses []*schedulingv1.PriorityClass
		Whitelist       *corev1.ConfigMap
	}
	// Listed is the first listing of the runtime.
	Listed struct{ Pods map[types.UID]pod.Observation }
	// Observed is what the runtime shows of a pod that changed.
	Observed struct {
		UID      types.UID
		Observed pod.Observation
	}
	// Reported is what the worker of a pod says.
	Reported struct{ podsync.Report }
	// Finished tells that nothing is left of a pod, nor its worker.
	Finished struct{ UID types.UID }
	// Stop suspends a pod until Resume. It is stored already.
	Stop struct {
		Key types.NamespacedName
		Stopped
	}
	// Resume takes Stop back.
	Resume struct{ Key types.NamespacedName }
	// Drain suspends all pods until Undrain. It is stored already.
	Drain struct{ Since string }
	// Undrain takes Drain back.
	Undrain struct{}
	// Shutdown ends all pods, since the machine shuts down.
	Shutdown struct{ Levels []Level }
	// ShutdownCancelled takes Shutdown back.
	ShutdownCancelled struct{}
	// Evict suspends a pod that the node cannot carry, or that passed a limit. It is stored
	// already.
	Evict struct {
		Key types.NamespacedName
		Eviction
	}
	// Restore lets an evicted pod go on.
	Restore struct{ Key types.NamespacedName }
	// VolumesEmptied tells that the emptyDir volumes of an evicted pod were emptied to make
	// room. It is stored already.
	VolumesEmptied struct {
		Key     types.NamespacedName
		Volumes []string
	}
	// Pressured are the conditions of the node that hold.
	Pressured struct{ Pressures []eviction.Pressure }
	// ImagesPulled are the images that were to be pulled ahead.
	ImagesPulled struct{ States map[string]pod.ImageState }
	// RestartWorkload restarts the pods of a workload in place, as few at once as an update does.
	RestartWorkload struct {
		Key apps.Key
		// Token names the request.
		Token string
	}
	// WorkloadsSaved is the result of SaveWorkloads.
	WorkloadsSaved struct {
		SaveWorkloads
		Err error
	}
	// SidecarSetsSaved is the result of SaveSidecarSets.
	SidecarSetsSaved struct{ Err error }
	// Tick comes when WakeAt is reached. DiskErr is why the state file
	// takes nothing, nil when it does.
	Tick struct{ DiskErr error }
)

// SavedSidecarSets is what the state file has of SidecarSets.
type SavedSidecarSets struct {
	// Wanted are those that sources delivered.
	Wanted []*kruise.SidecarSet
	// Revisions are encoded, by name.
	Revisions map[string][]byte
	// SlotVersion is the newest number that a slot of a hot upgrade got.
	SlotVersion int64
}

// Stopped is a command that keeps a pod from running.
type Stopped struct {
	Since time.Time `json:"since"`
	// GraceSeconds overrides the pod's own grace; nil keeps it.
	GraceSeconds *int64 `json:"graceSeconds,omitempty"`
}

// Eviction is why a pod was evicted, and how it goes on.
type Eviction struct {
	UID          types.UID       `json:"uid"`
	Signal       eviction.Signal `json:"signal,omitempty"`
	At           pod.Timestamp   `json:"at"`
	Message      string          `json:"message"`
	GraceSeconds int64           `json:"graceSeconds"`
	// Annotations are those of the event that tells of it.
	Annotations map[string]string `json:"annotations,omitempty"`
	// Volumes are the emptyDir volumes that are emptied before the pod goes on.
	Volumes []string `json:"volumes,omitempty"`
	// Emptied says that all of them were, to make room.
	Emptied bool `json:"emptied,omitempty"`
}

func (e Configured) apply(m *Manager) {
	m.node.Config = e.Config
	clear(m.workloads.last) // which may go by the labels of the node
	m.reconsider()
}

func (e Pressured) apply(m *Manager) {
	m.node.pressures = e.Pressures
	m.reconsider()
}

// reconsider looks again at all that was rejected: the node may take it now.
func (m *Manager) reconsider() {
	m.retryUpdates()
	m.sidecars.unblock()
	m.due.admission, m.due.rollout = true, true // other namespaces may have other labels
}

func (e ImagesPulled) apply(m *Manager) {
	m.node.images = e.States
	m.due.rollout = true
}

func (e Tick) apply(m *Manager) {
	if m.workloads.due(m.now, m.due.rollout) {
		m.wantPods()
	}
	if m.due.rollout || m.sidecars.next.Reached(m.now) {
		m.rollOut(e.DiskErr)
	}
	if m.checked.Add(checkPeriod).Until(m.now) > 0 {
		return
	}
	m.checked = m.now
	m.deleteOrphans()
	m.due.admission, m.due.resources, m.due.save = true, true, true
}
