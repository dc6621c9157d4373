package pod

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// State is the CRI state of a container. A sandbox uses StateRunning for ready and StateExited for not ready.
type State uint8

// The CRI container states.
const (
	StateUnknown State = iota
	StateCreated
	StateRunning
	StateExited
)

// String returns the state in lower case.
func (s State) String() string {
	switch s {
	case StateCreated:
		return "created"
	case StateRunning:
		return "running"
	case StateExited:
		return "exited"
	case StateUnknown:
		return "unknown"
	}
	return "unknown"
}

// Observation is the runtime status of a pod from one inspection, like the kubelet's container.PodStatus. It is
// immutable once published.
type Observation struct {
	// TakenAt is when the listing started. It carries a monotonic reading, so
	// two observations of one agent process can be ordered.
	TakenAt time.Time
	// DoneAt is when the inspection finished, or zero if unknown.
	DoneAt time.Time
	// Sandboxes are ordered newest first: by attempt, then by creation time.
	Sandboxes []Sandbox
	// Containers are ordered newest first: by attempt, then by creation time.
	Containers []Container
}

// Overlaps reports whether two inspections ran concurrently, in which case either may hold the newer state.
func (o Observation) Overlaps(other Observation) bool {
	return o.TakenAt.Before(other.DoneAt) && other.TakenAt.Before(o.DoneAt)
}

// States returns the state of each sandbox and container by ID.
func (o Observation) States() map[string]State {
	out := make(map[string]State, len(o.Sandboxes)+len(o.Containers))
	for _, s := range o.Sandboxes {
		out[s.ID] = StateExited
		if s.Ready {
			out[s.ID] = StateRunning
		}
	}
	for _, c := range o.Containers {
		out[c.ID] = c.State
	}
	return out
}

// Identity is the pod metadata in CRI labels and annotations. It suffices to stop a pod whose spec is lost.
type Identity struct {
	UID  types.UID
	Key  types.NamespacedName
	Spec string // see SpecHash
	// GraceSeconds is the pod's own termination grace period.
	GraceSeconds int64
	// Source and Origin are where the pod came from.
	Source string
	Origin string
}

// Sandbox is the runtime status of a pod sandbox.
type Sandbox struct {
	ID          string
	Attempt     uint32
	Ready       bool
	HostNetwork bool
	// EarlierBoot means that the sandbox predates the last reboot. It has no processes or network, regardless of what
	// the runtime reports.
	EarlierBoot bool
	// Users is the mapping of the user namespace, or zero for the host's.
	Users     IDRange
	CreatedAt time.Time
	// IPs are the valid addresses, primary first; empty for host network.
	IPs []string
	// Made holds the pod's resources at creation, from [Resources.Encode]. It is empty if unknown.
	Made string
	// MirrorName is the name that the sandbox has in place of Key.Name, if any: that of a static pod's mirror pod.
	MirrorName string
	Identity
}

// NeedsStop reports whether a sandbox is ready or still has its network, given the IDs that the agent has stopped.
// Sandboxes of an earlier boot are left to housekeeping: their CNI DEL may fail forever, and must not block the pod.
func (s Sandbox) NeedsStop(stopped []string) bool {
	return !s.EarlierBoot && (s.Ready || !slices.Contains(stopped, s.ID))
}

// Container is the runtime status of a container instance.
type Container struct {
	ID        string
	SandboxID string
	Name      string
	Kind      Kind
	Attempt   uint32
	State     State
	// Image is the image in the spec at creation.
	Image string
	// ImageID is the digest form that the runtime reports.
	ImageID string
	Hash    string // see ContainerSpecHash
	Made    string // resources at creation, from Resources.Encode; empty if unknown
	// Uses is the hash of the ConfigMap and Secret values at creation. It is empty if unknown.
	Uses string
	// Inputs are the image and the values at creation.
	Inputs Inputs
	// PreStop is the preStop hook, if any, from EncodeHandler. The spec may be gone by the time the container stops.
	PreStop string
	// Signal is the configured stop signal; empty means the image's or SIGTERM. KnowsSignal means that the runtime
	// sends it.
	Signal      string
	KnowsSignal bool
	CreatedAt   time.Time
	StartedAt   time.Time
	FinishedAt  time.Time
	ExitCode    int32
	Reason      string // Completed, Error, OOMKilled, StartError … as given by CRI
	Message     string
	LogPath     string
	// LogTells means that the termination message policy is FallbackToLogsOnError.
	LogTells bool
	// Resources are the runtime's effective limits, nil when it reports none.
	Resources *corev1.ResourceRequirements
	// ReadOnlyTrees are the container paths of recursively read-only mounts.
	ReadOnlyTrees []string
	// User is the identity of the first process, nil when not reported.
	User *corev1.ContainerUser
	// Devices are the devices allocated by device plug-ins.
	Devices DeviceIDs
}

// Sort puts sandboxes and containers into the documented order.
func (o *Observation) Sort() {
	slices.SortStableFunc(o.Sandboxes, func(a, b Sandbox) int {
		return cmp.Or(cmp.Compare(b.Attempt, a.Attempt), b.CreatedAt.Compare(a.CreatedAt), cmp.Compare(b.ID, a.ID))
	})
	slices.SortStableFunc(o.Containers, func(a, b Container) int {
		return cmp.Or(cmp.Compare(b.Attempt, a.Attempt), b.CreatedAt.Compare(a.CreatedAt), cmp.Compare(b.ID, a.ID))
	})
}

// ExitCodeUnknown is the exit code that containerd reports when it does not know the real one. A process can also exit
// with this code.
const ExitCodeUnknown = 255

// MarkStoppedByReboot marks the sandboxes and containers that were running before a reboot as stopped. After a power
// failure, the runtime may have lost their state.
func (o *Observation) MarkStoppedByReboot() {
	earlier := map[string]bool{}
	for i := range o.Sandboxes {
		if s := &o.Sandboxes[i]; s.EarlierBoot {
			s.Ready, s.IPs = false, nil
			earlier[s.ID] = true
		}
	}
	for i := range o.Containers {
		c := &o.Containers[i]
		if !earlier[c.SandboxID] || !c.Live() && c.ExitCode != ExitCodeUnknown {
			continue
		}
		if c.Live() {
			c.State, c.ExitCode = StateExited, ExitCodeLost
		}
		c.Reason, c.Message = ReasonStatusUnknown, "The node rebooted while the container was running"
	}
}

// Newest returns the newest sandbox.
func (o Observation) Newest() (Sandbox, bool) {
	if len(o.Sandboxes) == 0 {
		return Sandbox{}, false
	}
	return o.Sandboxes[0], true
}

// Latest returns the newest CRI container called name. It skips a replacement that was created in advance while the old
// one still runs.
func (o Observation) Latest(name string) (Container, bool) {
	return o.LatestIn("", name)
}

// LatestIn is Latest within one sandbox; an empty ID means any sandbox.
func (o Observation) LatestIn(sandboxID, name string) (Container, bool) {
	for _, c := range o.Containers {
		if c.Name != name || sandboxID != "" && c.SandboxID != sandboxID {
			continue
		}
		if !slices.ContainsFunc(o.Containers, c.succeeds) {
			return c, true
		}
	}
	return Container{}, false
}

// Successor returns the newest container that was created, but not yet started, to replace a running one.
func (o Observation) Successor(live Container) (Container, bool) {
	for _, c := range o.Containers {
		if c.succeeds(live) {
			return c, true
		}
	}
	return Container{}, false
}

func (c Container) succeeds(live Container) bool {
	return c.State == StateCreated && live.Live() && c.Name == live.Name && c.SandboxID == live.SandboxID && c.Attempt > live.Attempt
}

// ByID returns the container with the given ID.
func (o Observation) ByID(id string) (Container, bool) {
	for _, c := range o.Containers {
		if c.ID == id {
			return c, true
		}
	}
	return Container{}, false
}

// Live reports whether a container may have a process.
func (c Container) Live() bool { return c.State == StateRunning || c.State == StateUnknown }

// Live reports whether the pod has a ready sandbox or a live container.
func (o Observation) Live() bool {
	return slices.ContainsFunc(o.Sandboxes, func(s Sandbox) bool { return s.Ready }) || slices.ContainsFunc(o.Containers, Container.Live)
}

// Identity returns the identity that the newest sandbox carries.
func (o Observation) Identity() (Identity, bool) {
	if len(o.Sandboxes) > 0 {
		return o.Sandboxes[0].Identity, true
	}
	return Identity{}, false
}
