package agentapi

import (
	"encoding/json"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// ServiceList is the state of the node's Services.
type ServiceList struct {
	// Problem is a failure that affects all Services, if any.
	Problem string         `json:"problem,omitempty"`
	Items   []ServiceState `json:"items"`
}

// ServiceState is a Service and its endpoints.
type ServiceState struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Type      string `json:"type"`
	// ClusterIP is its address, None for a headless Service.
	ClusterIP string `json:"clusterIP,omitempty"`
	// External is the address of the machine for type LoadBalancer, and the name for ExternalName.
	External string `json:"external,omitempty"`
	// Ports have the form 80:30080/TCP.
	Ports []string `json:"ports"`
	// NodePorts has the node port of each port, by a key such as TCP/80. BalancerPorts lists the ports that a LoadBalancer also has on
	// the machine, in the same form.
	NodePorts     map[string]int32 `json:"nodePorts,omitempty"`
	BalancerPorts []string         `json:"balancerPorts,omitempty"`
	// Published has one port of the machine for each port of the Service that other machines can reach. It prefers the port of a
	// LoadBalancer to its node port.
	Published []PublishedPort `json:"published,omitempty"`
	// Endpoints are the addresses and ports of the pods that receive traffic.
	Endpoints []string `json:"endpoints"`
	// Message explains why there are no endpoints.
	Message string `json:"message,omitempty"`
	// Problems lists other failures.
	Problems []string `json:"problems,omitempty"`
}

// PublishedPort is a port of the machine that leads to a Service.
type PublishedPort struct {
	Port     int32           `json:"port"`
	Protocol corev1.Protocol `json:"protocol"`
}

// SidecarSetState is an active SidecarSet and its status.
type SidecarSetState struct {
	Name   string `json:"name"`
	Source string `json:"source"` // the pod source, such as file or http
	Origin string `json:"origin"` // the manifest's path or URL
	// Since is the creation time of the oldest retained revision.
	Since           time.Time     `json:"since,omitzero"`
	UpdateType      string        `json:"updateType"`
	Paused          bool          `json:"paused,omitempty"`
	InjectionPaused bool          `json:"injectionPaused,omitempty"`
	Status          kruise.Status `json:"status"`
	Rollout         Rollout       `json:"rollout,omitzero"`
	// Revisions is the retained history, oldest first.
	Revisions []SidecarRevision `json:"revisions"`
	Pods      []SidecarPodState `json:"pods"`
	// Object is the set with its defaults.
	Object json.RawMessage `json:"object"`
}

// SidecarRevision is a retained revision of a SidecarSet.
type SidecarRevision struct {
	Name          string    `json:"name"`
	Number        int64     `json:"number"`
	CustomVersion string    `json:"customVersion,omitempty"`
	Created       time.Time `json:"created"`
}

// SidecarPodState is one pod of a set.
type SidecarPodState struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// State is Updated, Old, Updating, NotUpgradable, Failed, RolledBack or NotInjected.
	State string `json:"state"`
	// From and To are revisions; From is empty unless an update is in progress.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
	// Slots maps each hot-upgrade sidecar to the active one of its two containers.
	Slots map[string]string `json:"slots,omitempty"`
	Since time.Time         `json:"since,omitzero"`
	Error string            `json:"error,omitempty"`
}

// HistoryList is the response of GET /releases.
type HistoryList struct {
	Items []apps.History `json:"items"`
}

// RolloutList is the response of GET /rollouts.
type RolloutList struct {
	// Pending is why there are no items yet.
	Pending string `json:"pending,omitempty"`
	// Partial means that a remote source has not synced yet.
	Partial     bool      `json:"partial,omitempty"`
	ManifestDir string    `json:"manifestDir,omitempty"`
	Items       []Rollout `json:"items,omitempty"`
}

// Rollout is the progress of a workload, a SidecarSet or a bare Pod, or the rejection of any object.
type Rollout struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	Origin    string `json:"origin,omitempty"` // the manifest's path or URL
	Revision  string `json:"revision,omitempty"`
	Phase     string `json:"phase"` // see apps.RolloutPhase
	Reason    string `json:"reason"`
	Message   string `json:"message,omitempty"`
	// Warning says that a claim could not be copied or restored. It is empty if Failure is set, because Message says so then.
	Warning string `json:"warning,omitempty"`
	// Pod is the pod that failed or that the rollout waits for.
	Pod RolloutPod `json:"pod,omitzero"`
	// Failure is set while the declared revision has failed. Pod may then run the restored revision.
	Failure *apps.RevisionFailure `json:"failure,omitempty"`
	// Verdict has the parts of Message for a failed release, and Progress those for a rollout that waits for pods.
	Verdict  *apps.Verdict `json:"verdict,omitempty"`
	Progress apps.Progress `json:"progress,omitzero"`
	// Inputs are the ConfigMaps and Secrets that an update in progress reads, or whose change has failed.
	Inputs []RolloutInput `json:"inputs,omitempty"`
	// Unproven means that a workload has a good revision, but that its declared one has not worked yet or has crashed soon after.
	Unproven bool `json:"unproven,omitempty"`
	// IsRejected means that the agent has not accepted the manifest of the object.
	IsRejected bool `json:"isRejected,omitempty"`
	// LastStart is when a container of a complete rollout last started. OldestPodStart is that time for the pod whose containers have
	// run for the longest time. Both are zero if no container runs, and for a SidecarSet.
	LastStart      time.Time `json:"lastStart,omitzero"`
	OldestPodStart time.Time `json:"oldestPodStart,omitzero"`

	// The remaining fields are for a rollout that is not complete. A client needs them if there is no Verdict.

	// Release is the number of the application's latest release, or 0.
	Release int          `json:"release,omitempty"`
	Serving apps.Serving `json:"application,omitzero"`
	// Hook is the Helm hook that the rollout waits for, if any.
	Hook apps.Key `json:"hook,omitzero"`
	// Awaited is the image or the object without which the release cannot start.
	Awaited pod.Awaited `json:"awaited,omitzero"`
	// DeadlineSeconds is the progress deadline of a Deployment, unless its rollout has been complete before.
	DeadlineSeconds int32 `json:"deadlineSeconds,omitempty"`
}

// RolloutInput names a ConfigMap or a Secret.
type RolloutInput struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
}

// RolloutPod is a pod that blocks a rollout.
type RolloutPod struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Status and Why are the STATUS and WHY columns of `nodelet status`.
	Status string `json:"status"`
	Why    string `json:"why,omitempty"`
	// Expiry is the end of the back-off that Why is about.
	Expiry pod.Expiry `json:"expiry,omitzero"`
	// State is for decisions, because the text of Status can change.
	State PodState `json:"state,omitempty"`
	// Container names a container that has crashed or is not ready.
	Container string `json:"container,omitempty"`
	// LastExit is the exit code and reason of Container, if it has failed and is not running.
	LastExit string `json:"lastExit,omitempty"`
	// KeepsCrashing means that Container has crashed three times, or twice since its correction.
	KeepsCrashing bool `json:"keepsCrashing,omitempty"`
	// ImageNotFound means that the pod waits for an image, and the registry has answered that the image does not exist.
	ImageNotFound bool `json:"imageNotFound,omitempty"`
}

// The states of a claim.
const (
	ClaimPending  = "Pending"
	ClaimBound    = "Bound"
	ClaimReleased = "Released"
	// ClaimCopy is the data of a claim from before a release. ClaimDisplaced is the release's data, after that copy was restored.
	ClaimCopy      = "Copy"
	ClaimDisplaced = "Displaced"
)

// ClaimList is the response of GET /claims.
type ClaimList struct {
	// Warning applies to all claims.
	Warning string       `json:"warning,omitempty"`
	Items   []ClaimState `json:"items"`
	// SurvivingSecrets are the Secrets that have stayed after the deletion of their applications, because a claim's data may need them.
	SurvivingSecrets []apps.Key `json:"survivingSecrets,omitempty"`
}

// ClaimState is a PersistentVolumeClaim and its storage.
type ClaimState struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	State     string `json:"state"`
	// Of names the claim that the data comes from, in the states ClaimCopy and ClaimDisplaced.
	Of string `json:"of,omitempty"`
	// Volume is the name of the PersistentVolume. It is empty if nodelet provisioned a local directory for the claim.
	Volume string `json:"volume,omitempty"`
	Path   string `json:"path,omitempty"`
	// SizeBytes is the used disk space, nil if it was not measured.
	SizeBytes *int64 `json:"sizeBytes,omitempty"`
	// Users are the pods that need the claim and, as kind/name, the workloads and SidecarSets that need it without a pod.
	Users []string `json:"users,omitempty"`
	// Message is a warning, or the reason why the claim is pending.
	Message string `json:"message,omitempty"`
}

// ForgottenWorkload is the response of POST /forget/{kind}, which discards the stored state of a deleted workload.
type ForgottenWorkload struct {
	// Declared means that a source still has the workload, so nothing changed.
	Declared bool `json:"declared"`
	// Forgotten means that the agent had a state and dropped it.
	Forgotten bool `json:"forgotten"`
}
