package podmanager

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podsync"
)

// Event is an input of the Manager.
type Event interface{ apply(m *Manager) }

// The events.
type (
	// StateRecovered is the state that the previous agent stored.
	StateRecovered struct {
		Pods    []pod.Instance
		Stopped map[types.NamespacedName]Stopped
		Evicted map[types.NamespacedName]Eviction
		// DrainedSince is empty unless the node is drained.
		DrainedSince string
		// Namespaces are the labels of the stored Namespace manifests.
		Namespaces injection.Namespaces
	}
	// ConfigChanged is a new configuration.
	ConfigChanged struct{ Config }
	// SourceUpdated carries the latest snapshot of a source.
	SourceUpdated struct {
		Snapshot objects.Set
		// Changed lists the objects that differ from the previous snapshot. A ServiceAccount changes with its pull secrets.
		Changed []objects.Ref
		// PriorityClasses come from all sources. Whitelist, which is for the controllers and may be nil, lists the
		// annotations that SidecarSets may write.
		PriorityClasses []*schedulingv1.PriorityClass
		Whitelist       *corev1.ConfigMap
		// Namespaces are the labels of the Namespace manifests of all sources.
		Namespaces injection.Namespaces
	}
	// ObjectsChanged reports that objects changed without a source update, for example that a claim was bound.
	ObjectsChanged struct{ Changed []objects.Ref }
	// RuntimePodsListed carries the result of the initial relist.
	RuntimePodsListed struct{ Pods map[types.UID]pod.Observation }
	// RuntimeStatusChanged is the runtime's view of a pod that changed.
	RuntimeStatusChanged struct {
		UID      types.UID
		Observed pod.Observation
	}
	// WorkerReported is a report from a pod's worker.
	WorkerReported struct{ podsync.Report }
	// WorkerFinished means that a pod is cleaned up and its worker has exited.
	WorkerFinished struct{ UID types.UID }
	// Stop suspends a pod until Resume. The caller has already persisted it.
	Stop struct {
		Key types.NamespacedName
		Stopped
	}
	// Resume cancels Stop.
	Resume struct{ Key types.NamespacedName }
	// Drain suspends all pods until Undrain. The caller has already persisted it.
	Drain struct{ Since string }
	// Undrain cancels Drain.
	Undrain struct{}
	// Shutdown suspends all pods because the node is shutting down.
	Shutdown struct{ PriorityGroups []PriorityGroup }
	// ShutdownCancelled cancels Shutdown.
	ShutdownCancelled struct{}
	// Evict suspends a pod because of node pressure or an exceeded limit. The caller has already persisted it.
	Evict struct {
		Key types.NamespacedName
		Eviction
	}
	// ResumeEvicted resumes an evicted pod.
	ResumeEvicted struct{ Key types.NamespacedName }
	// VolumesEmptied means that the emptyDir volumes of an evicted pod were emptied. The caller has already persisted that.
	VolumesEmptied struct {
		Key     types.NamespacedName
		Volumes []string
	}
	// PressureChanged carries the current pressure conditions of the node.
	PressureChanged struct{ Pressures []eviction.Pressure }
	// NodeLabelsChanged carries the labels of the cluster's Node object.
	NodeLabelsChanged struct{ Labels map[string]string }
	// ImagesPulled carries the states of the images that PullImages requested.
	ImagesPulled struct{ States map[string]prereq.ImageState }
	// DeletePod deletes a pod that CheckDelete allowed. Its workload decides on the replacement.
	DeletePod struct{ Key types.NamespacedName }
	// Tick is sent when WakeAt is reached. DiskErr tells the controllers that the state file rejects writes.
	Tick struct{ DiskErr error }
)

// Stopped records a nodelet stop command, which keeps a pod from running.
type Stopped struct {
	Since time.Time `json:"since"`
	// GraceSeconds overrides the pod's grace period; nil keeps it.
	GraceSeconds *int64 `json:"graceSeconds,omitempty"`
	// Cluster is whether the stopped pod is a cluster pod. Older agents did not store it.
	Cluster *bool `json:"cluster,omitempty"`
}

// Eviction records why a pod was evicted and how it resumes.
type Eviction struct {
	UID          types.UID       `json:"uid"`
	Signal       eviction.Signal `json:"signal,omitempty"`
	At           pod.Timestamp   `json:"at"`
	Message      string          `json:"message"`
	GraceSeconds int64           `json:"graceSeconds"`
	// Annotations are added to the eviction's event.
	Annotations map[string]string `json:"annotations,omitempty"`
	// Volumes are the emptyDir volumes to empty before the pod resumes.
	Volumes []string `json:"volumes,omitempty"`
	// Backoff is how long a pod that exceeded its own limit stays down. If it is nil, the pressure transition period applies.
	Backoff *time.Duration `json:"backoff,omitempty"`
	// Emptied means that the volumes were already emptied to relieve pressure.
	Emptied bool `json:"emptied,omitempty"`
}

func (e ConfigChanged) apply(m *Manager) {
	m.Node.edit(func(s *nodeState) { s.Config = e.Config })
	m.warnOfViolations(m.Pods.Live())
}

func (e PressureChanged) apply(m *Manager) { m.Node.setPressures(e.Pressures) }

func (e NodeLabelsChanged) apply(m *Manager) {
	m.Node.edit(func(s *nodeState) { s.objectLabels = e.Labels })
}

func (e ImagesPulled) apply(m *Manager) { m.Node.setImages(e.States) }

func (e ObjectsChanged) apply(m *Manager) {
	m.Pods.objectsChanged(e.Changed)
	m.changedObjects = e.Changed
}

func (e RuntimeStatusChanged) apply(m *Manager) {
	m.Pods.trackOrphan(e)
	m.Emit(m.Pods.allowSandboxes(m.Sources)...)
}

func (e Stop) apply(m *Manager) {
	m.Emit(m.suspensions.stop(m.Pods.KeyForName(e.Key), e.Stopped)...)
}

func (e Resume) apply(m *Manager) {
	m.Emit(m.suspensions.resume(m.Pods.KeyForName(e.Key))...)
}

func (e Evict) apply(m *Manager) {
	m.Emit(m.suspensions.evict(m.Pods.keyForUID(e.Key, e.UID), e.Eviction)...)
}

func (e ResumeEvicted) apply(m *Manager) {
	m.Emit(m.suspensions.resumeEvicted(m.Pods.KeyForName(e.Key))...)
}

func (e VolumesEmptied) apply(m *Manager) { m.Emit(m.suspensions.markEmptied(e)...) }

func (e Drain) apply(m *Manager) { m.Emit(m.suspensions.suspendNode(e.suspension(), m.now)...) }

func (Undrain) apply(m *Manager) { m.Emit(m.suspensions.resumeNode(ReasonDrained)...) }

func (e Shutdown) apply(m *Manager) { m.Emit(m.suspensions.suspendNode(e.suspension(), m.now)...) }

func (ShutdownCancelled) apply(m *Manager) { m.Emit(m.suspensions.resumeNode(ReasonShutdown)...) }

func (e DeletePod) apply(m *Manager) {
	podEntry := m.Pods.entry(m.Pods.KeyForName(e.Key))
	podEntry.setDesired(nil)
	m.reconcileEntry(podEntry)
	m.agenda.record(PodDeleted)
}
