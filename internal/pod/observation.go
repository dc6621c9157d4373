package pod

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// State is what the runtime says about a container. A sandbox uses
// StateRunning for ready and StateExited for not ready.
type State uint8

// The states of CRI.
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

// Observation is all that the runtime said about one pod at one moment. It is
// not changed after it was made.
type Observation struct {
	// TakenAt is when the listing started. It carries a monotonic reading, so
	// two observations of one agent process can be ordered.
	TakenAt time.Time
	// DoneAt is when its last answer came; zero when that is not known.
	DoneAt time.Time
	// Sandboxes are ordered newest first: by attempt, then by creation time.
	Sandboxes []Sandbox
	// Containers are ordered newest first: by attempt, then by creation time.
	Containers []Container
}

// Overlaps reports whether two looks were taken at the same time, so that either may show
// the newer state, whichever began first.
func (o Observation) Overlaps(other Observation) bool {
	return o.TakenAt.Before(other.DoneAt) && other.TakenAt.Before(o.DoneAt)
}

// States returns the state of each sandbox and container by ID: a sandbox that is ready
// counts as running, another as exited.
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

// Identity is what the labels and annotations of a sandbox or container say
// about its pod, enough to stop it when the pod's spec is gone.
type Identity struct {
	UID  types.UID
	Key  types.NamespacedName
	Spec string // hash of the replace-class fields; see SpecHash
	// GraceSeconds is the pod's own termination grace period.
	GraceSeconds int64
	// Source and Origin are where the pod came from.
	Source string
	Origin string
}

// Sandbox is one pod sandbox.
type Sandbox struct {
	ID          string
	Attempt     uint32
	Ready       bool
	HostNetwork bool
	// EarlierBoot says that the machine was restarted since it was made: it has neither
	// processes nor a network any more, whatever the runtime knows of it.
	EarlierBoot bool
	// Users is what its user namespace maps to, zero when it has none of its own.
	Users     IDRange
	CreatedAt time.Time
	// IPs are the valid addresses, primary first; empty for host network.
	IPs []string
	// Made are the sizes of the pod that it was made with, as Sizes.Encode writes
	// them; empty when it does not say.
	Made string
	Identity
}

// Container is one container instance.
type Container struct {
	ID        string
	SandboxID string
	Name      string
	Kind      Kind
	Attempt   uint32
	State     State
	// Image is the reference the container was made from, as the spec had it.
	Image string
	// ImageID is the digest form that the runtime reports.
	ImageID string
	Hash    string // see ContainerHash
	Made    string // the sizes it was made with, as Sizes.Encode writes them; empty when it does not say
	// Uses is a sum over what it was made from of ConfigMaps and Secrets, empty when it
	// does not say.
	Uses string
	// PreStop is the preStop hook in the form of EncodeHandler, empty when there is
	// none: the spec may be gone when the container is to be stopped.
	PreStop string
	// Signal is the stop signal that it was made with, empty for the image's or TERM;
	// KnowsSignal says that the runtime sends it.
	Signal      string
	KnowsSignal bool
	CreatedAt   time.Time
	StartedAt   time.Time
	FinishedAt  time.Time
	ExitCode    int32
	Reason      string // Completed, Error, OOMKilled, StartError … as given by CRI
	Message     string
	LogPath     string
	// LogTells says that, when the instance fails without a termination message, the
	// end of its log is the message (FallbackToLogsOnError).
	LogTells bool
	// Resources are the runtime's effective limits, nil when it reports none.
	Resources *corev1.ResourceRequirements
	// ReadOnlyTrees are the paths in it at which what is mounted below is read-only too.
	ReadOnlyTrees []string
	// User is the identity of the first process, nil when not reported.
	User *corev1.ContainerUser
	// Devices are those that device plug-ins allocated for it.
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

// CodeUnseen is the exit code that containerd gives a container of which it does not know how
// it ended. A program may end with the same one.
const CodeUnseen = 255

// EndEarlierBoots ends, in the observation, what ran when the machine was restarted. A
// runtime that lost its own notes in a power failure cannot tell how that ended.
func (o *Observation) EndEarlierBoots() {
	earlier := map[string]bool{}
	for i := range o.Sandboxes {
		if s := &o.Sandboxes[i]; s.EarlierBoot {
			s.Ready, s.IPs = false, nil
			earlier[s.ID] = true
		}
	}
	for i := range o.Containers {
		c := &o.Containers[i]
		if !earlier[c.SandboxID] || !c.Live() && c.ExitCode != CodeUnseen {
			continue
		}
		if c.Live() {
			c.State, c.ExitCode = StateExited, ExitLost
		}
		c.Reason, c.Message = ReasonLost, "The machine was restarted while the container ran"
	}
}

// Newest returns the newest sandbox.
func (o Observation) Newest() (Sandbox, bool) {
	if len(o.Sandboxes) == 0 {
		return Sandbox{}, false
	}
	return o.Sandboxes[0], true
}

// Latest returns the newest instance of the container called name. It skips a successor that waits for a live instance.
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

// Successor returns the newest instance that was created to replace a live one.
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

// Live reports whether anything of the pod may still be running: a ready
// sandbox, or a container that is neither exited nor merely created.
func (o Observation) Live() bool {
	for _, s := range o.Sandboxes {
		if s.Ready {
			return true
		}
	}
	for _, c := range o.Containers {
		if c.Live() {
			return true
		}
	}
	return false
}

// Identity returns the identity that the newest sandbox carries.
func (o Observation) Identity() (Identity, bool) {
	if len(o.Sandboxes) > 0 {
		return o.Sandboxes[0].Identity, true
	}
	return Identity{}, false
}
