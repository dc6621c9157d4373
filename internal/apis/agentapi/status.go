package agentapi

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/watch"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// Status is the node-level part of the status command's output.
type Status struct {
	Version string    `json:"version"`
	Node    string    `json:"node"`
	Started time.Time `json:"started"`
	RootDir string    `json:"rootDir"`
	// ActiveProblems are the things that need a person, the most urgent first.
	ActiveProblems []Problem `json:"activeProblems,omitempty"`
	// Problem is a failure that blocks the whole agent, if any.
	Problem string `json:"problem,omitempty"`
	// ConfigProblem is the error of the last configuration reload, if any.
	ConfigProblem string `json:"configProblem,omitempty"`
	// NeedsRestart lists changed configuration fields that take effect only after a restart.
	NeedsRestart []string `json:"needsRestart,omitempty"`

	// Suspended, if set, is the reason why all pods are stopped, such as a drain.
	Suspended string `json:"standstill,omitempty"`

	// Pressures are the node's active pressure conditions.
	Pressures []PressureState `json:"pressures,omitempty"`

	// Capacity is the machine's total resources; Allocatable is the part available to pods.
	Capacity    corev1.ResourceList `json:"capacity,omitempty"`
	Allocatable corev1.ResourceList `json:"allocatable,omitempty"`

	Cgroups CgroupState   `json:"cgroups,omitzero"`
	Runtime RuntimeState  `json:"runtime"`
	Sources []SourceState `json:"sources"`
	// KubeAPI and PodAPI are the Kubernetes API listeners for external clients and for pods. They are zero if disabled.
	KubeAPI ListenerState `json:"kubeAPI,omitzero"`
	PodAPI  ListenerState `json:"podAPI,omitzero"`
	// Warnings report lost state, and claims that do not have the storage that they request.
	Warnings []string `json:"warnings,omitempty"`
	// Workloads are ordered by source, namespace and name.
	Workloads []WorkloadState `json:"workloads,omitempty"`
	// FailedSidecarSets are the rollouts of the SidecarSets whose declared revision has failed.
	FailedSidecarSets []Rollout `json:"failedSidecarSets,omitempty"`
	// Prepull lists the images of prepullImages in their configured order.
	Prepull []PrepullState `json:"prepull,omitempty"`
	// FollowedTags lists the tags that workloads and SidecarSets follow.
	FollowedTags []FollowedTag `json:"followedTags,omitempty"`
	// NetworkPolicies are the valid policies of the local manifests.
	NetworkPolicies []PolicyState `json:"networkPolicies,omitempty"`
}

// PolicyState is a NetworkPolicy and the pods that it selects.
type PolicyState struct {
	Namespace   string                    `json:"namespace"`
	Name        string                    `json:"name"`
	PolicyTypes []networkingv1.PolicyType `json:"policyTypes"`
	Enforced    bool                      `json:"enforced"`
	Pods        []string                  `json:"pods,omitempty"`
}

// PolicySupport says whether the node can enforce NetworkPolicies.
type PolicySupport struct {
	// Problem, if set, is the reason why it cannot.
	Problem string `json:"problem,omitempty"`
}

// FollowedTag is an image tag that a workload or a SidecarSet follows.
type FollowedTag struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	Image     string `json:"image"`
	// Running has the digests of the running containers, and Found is that of the newest build of the tag.
	Running []string `json:"running,omitempty"`
	Found   string   `json:"found,omitempty"`
	// Failed means that the build in Found has failed on this node, and is not tried again.
	Failed bool `json:"failed,omitempty"`
	// Progress describes the download of a check that is running.
	Progress string `json:"progress,omitempty"`
	// LastCheck is zero before the first check of the tag.
	LastCheck time.Time `json:"lastCheck,omitzero"`
	NextCheck time.Time `json:"nextCheck,omitzero"`
	// Problem is why the last check could not ask the registry.
	Problem string `json:"problem,omitempty"`
	// ProblemPersists means that the registry has refused that check, or that the one before has failed too.
	ProblemPersists bool `json:"problemPersists,omitempty"`
}

// ListenerState describes a listener of the Kubernetes API.
type ListenerState struct {
	Address string `json:"address,omitempty"`
	// Service is the address in the KUBERNETES_SERVICE variables of pods.
	Service string `json:"service,omitempty"`
	// Problem, if set, is the reason why the listener does not serve.
	Problem string `json:"problem,omitempty"`
}

// PressureState is an active pressure condition and its cause.
type PressureState struct {
	// Condition is MemoryPressure, DiskPressure or PIDPressure.
	Condition string `json:"condition"`
	Message   string `json:"message"`
}

// CgroupState describes the setup of pod cgroups.
type CgroupState struct {
	// Root is the parent of all pod cgroups.
	Root    string `json:"root,omitempty"`
	Version int    `json:"version,omitempty"` // 1 or 2
	// Driver is cgroupfs or systemd; empty until the first pod cgroup exists.
	Driver string `json:"driver,omitempty"`
	// Problem, if set, is the reason why pods have no cgroups.
	Problem string `json:"problem,omitempty"`
}

// RuntimeState is the status that the container runtime reports.
type RuntimeState struct {
	Endpoint string `json:"endpoint"`
	Name     string `json:"name,omitempty"`
	Version  string `json:"version,omitempty"`
	// Events is the source of container events: cri, containerd or none.
	Events string `json:"events,omitempty"`
	// Problem is empty when runtime and network are ready.
	Problem string `json:"problem,omitempty"`
}

// SourceState is the state of one source of pods.
type SourceState struct {
	Name     string   `json:"name"`
	Origin   string   `json:"origin"`    // the path or URL that the source reads
	Synced   bool     `json:"delivered"` // whether the initial sync has completed
	Pods     int      `json:"pods"`
	Problems []string `json:"problems,omitempty"`
	// Warnings list ignored input that would have changed behaviour.
	Warnings []string `json:"warnings,omitempty"`
	// Notes name the subdirectories whose manifests are not read.
	Notes []string `json:"notes,omitempty"`
	// Git is set if a repository is delivered into the source's directory.
	Git *GitState `json:"git,omitempty"`
	// ETag is that of the latest release from the source's URL.
	ETag string `json:"etag,omitempty"`
}

// WorkloadState is the status of a workload, such as a Deployment.
type WorkloadState struct {
	Kind      string      `json:"kind"`
	Namespace string      `json:"namespace"`
	Name      string      `json:"name"`
	Source    string      `json:"source"`
	Origin    string      `json:"origin"`           // the manifest's path or URL
	Images    []string    `json:"images,omitempty"` // those that the manifest declares
	Status    apps.Status `json:"status"`
	// IgnoredProblems are the kinds of problems that the workload's annotation turns off.
	IgnoredProblems []string `json:"ignoredProblems,omitempty"`
	// ManualJobs are the Jobs that create job has started from a CronJob.
	ManualJobs []apps.JobState `json:"manualJobs,omitzero"`
}

// PrepullState is the state of an image that is pulled before a pod needs it.
type PrepullState struct {
	Image string `json:"image"`
	// State is waiting, pulling, pulled or failed.
	State string `json:"state"`
	// Message is the last error; NextTry is the time of the retry.
	Message string    `json:"message,omitempty"`
	NextTry time.Time `json:"nextTry,omitzero"`
	// Cause is the cause of that error.
	Cause pod.Cause `json:"-"`
}

// RestartAccepted is the response to a restart request.
type RestartAccepted struct {
	Token string `json:"token"`
}

// RestartState is the progress of a pod's latest restart request. It is zero if there was none.
type RestartState struct {
	Token string `json:"token,omitempty"`
	// Succeeded and Failed are both false until the restart has finished.
	Succeeded bool `json:"succeeded,omitempty"`
	Failed    bool `json:"failed,omitempty"`
	// Steps describes the state of each container.
	Steps string `json:"steps,omitempty"`
}

// WatchEvent is one item of an event watch, in the Kubernetes wire format.
type WatchEvent struct {
	Type   watch.EventType `json:"type"`
	Object corev1.Event    `json:"object"`
}

// DrainState is the progress of a drain. RemainingPods lists the pods that are still stopping, as namespace/name.
type DrainState struct {
	Drained       bool     `json:"drained"`
	RemainingPods []string `json:"left,omitempty"`
}
