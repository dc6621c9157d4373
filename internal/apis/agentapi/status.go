package agentapi

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/watch"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// Status is what the status command shows beside the pods.
type Status struct {
	Version string    `json:"version"`
	Node    string    `json:"node"`
	Started time.Time `json:"started"`
	RootDir string    `json:"rootDir"`
	// Problem is why the agent does nothing at all; empty when it works.
	Problem string `json:"problem,omitempty"`
	// ConfigProblem is why the configuration was not taken when it was loaded
	// again; empty when it was.
	ConfigProblem string `json:"configProblem,omitempty"`
	// NeedsRestart are the fields of the configuration that changed and that only
	// a restart applies.
	NeedsRestart []string `json:"needsRestart,omitempty"`

	// Suspended is why no pod is to run, such as a drain; empty when they are.
	Suspended string `json:"standstill,omitempty"`

	// Pressures are the conditions of the node that hold since it is short of something.
	Pressures []PressureState `json:"pressures,omitempty"`

	// Capacity is what the machine has, and Allocatable what of it is for pods.
	Capacity    corev1.ResourceList `json:"capacity,omitempty"`
	Allocatable corev1.ResourceList `json:"allocatable,omitempty"`

	Cgroups CgroupState   `json:"cgroups,omitzero"`
	Runtime RuntimeState  `json:"runtime"`
	Sources []SourceState `json:"sources"`
	// Warnings report lost state, and claims that do not have the storage that they request.
	Warnings []string `json:"warnings,omitempty"`
	// Workloads are the objects of which pods are made, ordered by source, namespace and name.
	Workloads []WorkloadState `json:"workloads,omitempty"`
	// Prepull are the images of prepullImages, in their order.
	Prepull []PrepullState `json:"prepull,omitempty"`
}

// PressureState is a condition of the node that holds, and why.
type PressureState struct {
	// Condition is MemoryPressure, DiskPressure or PIDPressure.
	Condition string `json:"condition"`
	Message   string `json:"message"`
}

// CgroupState is how pods have control groups of their own.
type CgroupState struct {
	// Root is the group that those of the pods are in.
	Root    string `json:"root,omitempty"`
	Version int    `json:"version,omitempty"` // 1 or 2
	// Driver is cgroupfs or systemd; empty until a pod has a group.
	Driver string `json:"driver,omitempty"`
	// Problem is why pods have none; empty when they have.
	Problem string `json:"problem,omitempty"`
}

// RuntimeState is what the container runtime says about itself.
type RuntimeState struct {
	Endpoint string `json:"endpoint"`
	Name     string `json:"name,omitempty"`
	Version  string `json:"version,omitempty"`
	// Events is where news of containers come from: cri, containerd or none.
	Events string `json:"events,omitempty"`
	// Problem is empty when runtime and network are ready.
	Problem string `json:"problem,omitempty"`
}

// SourceState is the state of one source of pods.
type SourceState struct {
	Name      string   `json:"name"`
	Origin    string   `json:"origin"`
	Delivered bool     `json:"delivered"`
	Pods      int      `json:"pods"`
	Problems  []string `json:"problems,omitempty"`
	// Warnings name what is ignored although it would have changed behaviour.
	Warnings []string `json:"warnings,omitempty"`
}

// WorkloadState is how far a workload is, such as a Deployment.
type WorkloadState struct {
	Kind      string      `json:"kind"`
	Namespace string      `json:"namespace"`
	Name      string      `json:"name"`
	Source    string      `json:"source"`
	Origin    string      `json:"origin"`
	Status    apps.Status `json:"status"`
}

// PrepullState is the state of one image that is to be here before a pod needs it.
type PrepullState struct {
	Image string `json:"image"`
	// State is waiting, pulling, pulled or failed.
	State string `json:"state"`
	// Message is why it failed, and NextTry when it is tried again.
	Message string    `json:"message,omitempty"`
	NextTry time.Time `json:"nextTry,omitzero"`
}

// RestartAccepted is the answer to a request to restart containers.
type RestartAccepted struct {
	Token string `json:"token"`
}

// WatchEvent is one change in the answer to a watch of events, as Kubernetes
// writes it.
type WatchEvent struct {
	Type   watch.EventType `json:"type"`
	Object corev1.Event    `json:"object"`
}

// DrainState is whether the node is drained, and which pods are still on their way
// down, by namespace/name.
type DrainState struct {
	Drained bool     `json:"drained"`
	Left    []string `json:"left,omitempty"`
}
