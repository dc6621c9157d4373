package sidecarset

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Member is a pod of the node, as far as one set is concerned.
type Member struct {
	// Pod is the pod as its author wrote it.
	Pod *corev1.Pod
	// Has is what it has of the set, nil when it has nothing.
	Has *pod.Injection
	// UpToDate says that what follows was seen after the newest change of the pod, by this
	// agent.
	UpToDate bool
	// InspectedAt is that of [proof.Evidence].
	InspectedAt pod.Timestamp
	// Containers are those of the effective pod.
	Containers map[string]Seen
	// Values is the result of ValuesFor for the newest revision.
	Values Values
	// Barred is why the newest version cannot be put into this very pod, empty when that
	// is not known.
	Barred string
	// Ended says that it ran to its end, or is on its way out, and Idle that it is not to
	// run now. Begun is when it last began to.
	Ended bool
	Idle  bool
	Begun pod.Timestamp
	// Phase, Ready and Since are what the status says, Since of Ready.
	Phase    corev1.PodPhase
	Ready    bool
	Since    time.Time
	Restarts int32
	Created  time.Time
}

// Seen is what is seen of one container.
type Seen struct {
	// Settled says that an instance was started from what the pod says now.
	Settled bool
	// Down says that the newest instance ended: another one may be on its way.
	Down  bool
	Ready bool
	// CrashLoops says that it waits for a restart after repeated exits.
	CrashLoops bool
	// Started is when the instance that Probed is about started.
	Started pod.Timestamp
	// Crashed means that its last exit was its own, with the present definition and sandbox.
	Crashed bool
	// Probe is its Handover probe, nil if it has no probes. Probed holds the results for the newest instance.
	Probe  *corev1.Probe
	Probed pod.ProbeResults
	// Values is the sum of its configuration, if it restarts on changes. Outdated means that a restart would change it.
	Values   string
	Outdated bool
	// Restarts is how often it was restarted.
	Restarts int32
	ImageID  string
	// Problem is what it waits for, empty when it does not. Behind says that it is to make
	// way for another instance, and that other containers of the pod do so before it.
	Problem string
	Behind  bool
}

// restarts returns how often the slots of a container were restarted.
func (m *Member) restarts(base string, s pod.Slots) [2]int32 {
	names := kruise.SlotNames(base)
	out := [2]int32{m.Containers[names[0]].Restarts, m.Containers[names[1]].Restarts}
	if c := m.Containers[names[s.Serving]]; !c.Settled || c.Down {
		out[s.Serving] = notStarted
	}
	return out
}

// Event is something to tell of a pod.
type Event struct {
	Warning         bool
	Reason, Message string
}

// Reasons of events.
const (
	ReasonUpdate   = "SidecarUpdate"
	ReasonInjected = "SidecarsInjected"
	reasonFailed   = "SidecarUpgradeFailed"
)

// ReasonNotUpgradable is the reason of the event that names the fields that keep a pod
// from the newest version.
const ReasonNotUpgradable = "NotUpgradablePods"

// Move is a new value of what a pod has of the set; nil takes it away. To write it
// twice does no harm.
type Move struct {
	Key    types.NamespacedName
	To     *pod.Injection
	Events []Event
}

// The states of a pod in the status of a set.
const (
	StateUpdated       = "Updated"
	StateOld           = "Old"           // it is to be updated when it is its turn
	StateUpdating      = "Updating"      // it is on its way, or not ready yet
	StateNotUpgradable = "NotUpgradable" // fields forbid it while it runs
	StateFailed        = "Failed"        // it did not become ready in time
	StateRolledBack    = "RolledBack"    // and got back what it had before
	StateNotInjected   = "NotInjected"   // it ran before the set came
)

// Row is one pod in the status of a set.
type Row struct {
	Key   types.NamespacedName `json:"pod"`
	State string               `json:"state"`
	// From and To are revisions; From is empty when nothing is under way.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
	// Slots are the slots that serve, by container of hot upgrades, with the phase of an
	// upgrade under way.
	Slots map[string]string `json:"slots,omitempty"`
	Since time.Time         `json:"since,omitzero"`
	Error string            `json:"error,omitempty"`
}
