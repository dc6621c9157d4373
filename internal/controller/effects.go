package controller

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// The effects of the controllers.
type (
	// SaveSidecarSets stores and deletes SidecarSet revisions, by name. If HotUpgradeVersion is not zero, it is stored as the last
	// issued SIDECARSET_VERSION. The result of this effect is the event SidecarSetsSaved.
	SaveSidecarSets struct {
		podmanager.ControllerEffect
		Put               map[string][]byte
		Drop              []string
		HotUpgradeVersion int64
	}
	// SaveWorkloads stores workload states by Key.String. Its result is WorkloadsSaved.
	SaveWorkloads struct {
		podmanager.ControllerEffect
		Put  map[string][]byte
		Drop []string
	}
	// ReadFailureLog reads the end of a failed container's log, and the last answer of its probe, before a rollback removes the
	// container. The result of this effect is the event FailureLogRead.
	ReadFailureLog struct {
		podmanager.ControllerEffect
		// Owner is the workload or the SidecarSet whose revision has failed. For a SidecarSet, Group is the key of the failed group of
		// pods in [sidecarset.Groups].
		Owner    apps.Key
		Group    string
		Evidence revision.Evidence
	}
	// StateLoadFailed reports stored state that cannot be read.
	StateLoadFailed struct {
		podmanager.ControllerEffect
		Err error
	}
	// Publish updates the published status. The receiver must merge it with [Status.Apply], because BarePods has only the entries
	// that have changed.
	Publish struct {
		podmanager.ControllerEffect
		Status
	}
	// PublishPod replaces one entry of Status.BarePods, so that a pod's report takes constant time.
	PublishPod struct {
		podmanager.ControllerEffect
		Key      pod.ObjectKey
		Progress podmanager.PodProgress
	}
)

func sidecarSetEvent(name, kind, reason, message string) podmanager.RecordEvent {
	object := corev1.ObjectReference{APIVersion: kruise.V1Beta1, Kind: kruise.Kind, Name: name}
	return podmanager.RecordEvent{Object: object, Type: kind, Reason: reason, Message: message}
}

func workloadEvent(o apps.Object, kind, reason, message string) podmanager.RecordEvent {
	key := apps.KeyOf(o)
	object := corev1.ObjectReference{APIVersion: workload.APIVersionOf(o), Kind: key.Kind, Namespace: key.Namespace, Name: key.Name}
	return podmanager.RecordEvent{Object: object, Type: kind, Reason: reason, Message: message}
}
