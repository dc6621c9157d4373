package plan

import (
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Input is the input of [Compute].
type Input struct {
	Pod      *corev1.Pod
	Observed pod.Observation
	Record   pod.Record
	// ActedAt is when the last batch of actions finished. An older observation is rejected (INV-13). Like
	// Observation.TakenAt, it has a monotonic reading.
	ActedAt time.Time
	Now     pod.Timestamp
	Limits  Limits
	// Uses maps each container that restarts on configuration changes to the hash of its current ConfigMap and Secret
	// values.
	Uses map[string]string
	// RequiredSpec, if set, is the pod.SpecHash that a usable sandbox has. The pod manager compares it before it adopts a pod, but a
	// program without one leaves that to the worker.
	RequiredSpec string
	// AfterOutage means that the runtime was unavailable at some time since the last plan that had a fresh status.
	AfterOutage bool
	// FirstPlan means that this agent process has made no plan for the pod from a fresh status yet.
	FirstPlan bool
}

// Limits are the configurable back-off parameters.
type Limits struct {
	BackoffInitial time.Duration // first restart delay
	BackoffMax     time.Duration // longest restart delay
	BackoffReset   time.Duration // a back-off older than this is reset
	PullInitial    time.Duration // first delay after a failed pull
	PullMax        time.Duration // longest delay after a failed pull
}

// DefaultLimits returns the kubelet's defaults.
func DefaultLimits() Limits {
	return Limits{
		BackoffInitial: 10 * time.Second,
		BackoffMax:     300 * time.Second,
		BackoffReset:   10 * time.Minute,
		PullInitial:    10 * time.Second,
		PullMax:        300 * time.Second,
	}
}

// Op is the type of an [Action].
type Op uint8

// Each operation is one runtime call, volume operation, lifecycle hook or check of data.
const (
	OpSetUpVolumes Op = iota + 1
	OpCreateSandbox
	OpCreateContainer
	OpStartContainer
	OpKillContainer // sends SIGKILL directly, after repeated failures to stop
	OpRemoveContainer
	OpStopSandbox
	OpRemoveSandbox
	OpTearDownVolumes
	OpResizeSandbox
	OpResizeContainer
	OpRefreshVolumes
	// OpKillShim kills the pod's shim when the runtime fails to report an exit or to stop the sandbox. ID is the
	// container or the sandbox.
	OpKillShim
	// The remaining operations can be slow, and run outside the batch; see Plan.Background.
	OpPullImage
	OpPostStart
	OpPreStop
	OpStopContainer
	// OpCheckData looks for data that the image of a container has changed.
	OpCheckData
)

// String returns the name used in logs and test data.
func (o Op) String() string {
	names := [...]string{
		"none", "set-up-volumes", "create-sandbox", "create-container", "start-container",
		"kill-container", "remove-container", "stop-sandbox", "remove-sandbox", "tear-down-volumes", "resize-sandbox", "resize-container",
		"refresh-volumes", "kill-shim",
		"pull-image", "post-start", "pre-stop", "stop-container", "search-for-trace",
	}
	if int(o) < len(names) {
		return names[o]
	}
	return fmt.Sprintf("op(%d)", uint8(o))
}

// Action is an operation and its arguments.
type Action struct {
	Op Op
	// Container is the name of the container, empty for sandboxes and volumes.
	Container string
	// ID is the target container or sandbox. For OpCreateContainer it is the sandbox.
	ID string
	// Attempt is the attempt number of the sandbox or container to create. The runtime reserves names by attempt, so a
	// stale plan fails instead of creating a duplicate. For volume operations it is the content generation being
	// applied.
	Attempt uint32
	// Image is the image from the spec for a pull, and the resolved reference for a creation.
	Image string
	// PinnedID is the image that a pull must resolve to, if the container is pinned.
	PinnedID string
	// Early marks a pull that only downloads a missing image, while an earlier init container runs.
	Early bool
	// PreviousImage is set if the container is recreated with its previous image because the desired one cannot be
	// pulled. See [Action.PodFor].
	PreviousImage string
	// ResetEmptyDirs empties the container's exclusive emptyDir volumes before it is created or started.
	ResetEmptyDirs bool
	// ResetHosts and ResetResolvConf undo the edits of the pod's /etc/hosts and /etc/resolv.conf before the container is started.
	ResetHosts, ResetResolvConf bool
	// TriesCommand marks the start of a hot upgrade's placeholder container, whose image may lack the sidecar's command.
	// ImageCommand creates it again with the image's own command.
	TriesCommand, ImageCommand bool
	// CountIn is the sandbox whose connections are counted before the start of a container, before the stop of that sandbox, or in
	// a check. It is empty if no baseline needs the counters.
	CountIn string
	// CountsAgain marks a start whose counters are a baseline only if the start succeeds.
	CountsAgain bool
	// ListsVolumes marks a start that first reads the [pod.Listing] of its baseline.
	ListsVolumes bool
	// Final marks a check that begins after its container has stopped.
	Final bool
	// GraceSeconds is the time between the stop signal and the kill.
	GraceSeconds int64
	// Resources are the desired resources of a resize. Resource selects cpu or memory; empty means both.
	Resources pod.Resources
	Resource  corev1.ResourceName
	// Shrinks means that the memory limit may decrease, so the usage must be checked first.
	Shrinks bool
	// Signal is the stop signal that the agent must send itself. It is empty if the runtime sends it.
	Signal string
	// Message is the message of the Killing event, which the preStop hook or else the stop records. It is empty if the
	// event was already recorded.
	Message string
}

// String returns the action in one line.
func (a Action) String() string {
	var b strings.Builder
	b.WriteString(a.Op.String())
	for _, part := range []string{a.Container, a.ID} {
		if part != "" {
			b.WriteString(" " + part)
		}
	}
	switch a.Op {
	case OpCreateSandbox, OpCreateContainer:
		fmt.Fprintf(&b, " attempt=%d", a.Attempt)
		if a.PreviousImage != "" {
			b.WriteString(" with previous image " + a.PreviousImage)
		}
	case OpStopContainer:
		fmt.Fprintf(&b, " grace=%ds", a.GraceSeconds)
		if a.Signal != "" {
			b.WriteString(" " + a.Signal)
		}
	case OpPullImage:
		fmt.Fprintf(&b, " %s attempt=%d", a.Image, a.Attempt)
	case OpResizeSandbox, OpResizeContainer:
		fmt.Fprintf(&b, " to %v", a.Resources)
		if a.Resource != "" {
			fmt.Fprintf(&b, " (%s)", a.Resource)
		}
		if a.Shrinks {
			b.WriteString(" if its memory usage allows")
		}
	default:
	}
	if a.ResetEmptyDirs {
		b.WriteString(" with empty volumes")
	}
	if a.Final {
		b.WriteString(" after its stop")
	}
	if a.CountIn != "" {
		b.WriteString(", counting connections")
	}
	if a.Message != "" {
		fmt.Fprintf(&b, " (%s)", a.Message)
	}
	return b.String()
}

// Event is a Kubernetes event to record for the pod or one of its containers.
type Event struct {
	Container string
	Type      string // corev1.EventTypeNormal or corev1.EventTypeWarning
	Reason    string
	Message   string
	// Summary is a shorter form of Message that begins with the cause. Only the event of a failed action has it.
	Summary string
}

// Plan is the result of [Compute], like the kubelet's podActions.
type Plan struct {
	// Wave is the batch of actions to run now. They run concurrently, except that containers start sequentially in the
	// given order. After the batch, the worker inspects the pod and computes a new plan.
	Wave []Action
	// Background lists all pulls, hooks, stops and checks that should be in flight, at most one of each type per container.
	// They run outside the batch, so that a slow one blocks nothing else. The worker cancels an in-flight action that
	// is no longer listed, except a preStop hook while the stop of its container is listed.
	Background []Action
	// InspectFirst means that the observation is missing or stale. The plan then holds only the unchanged record.
	InspectFirst bool
	// Record is the updated record. It must be stored before an irreversible action runs (INV-42).
	Record pod.Record
	// WakeAt is the time of the next sync if no event arrives. Zero means never.
	WakeAt pod.Timestamp
	// Why holds the waiting reasons of the pod and its containers.
	Why    []pod.Wait
	Events []Event
}

// Result is the result of an [Action].
type Result struct {
	Action Action
	Err    error
	// Image is the resolved reference of a pulled image.
	Image string
	// Connections has the counters of Action.CountIn, or is nil if they could not be read. Change is what a check has found in volumes.
	Connections *pod.Connections
	Change      pod.DataChange
	// Hashes has the [pod.Listing.Hashes] for Action.ListsVolumes.
	Hashes string
}

// String returns one line per action, waiting reason and event, for tests and the state dump.
func (p Plan) String() string {
	if p.InspectFirst {
		return "inspect first\n"
	}
	var b strings.Builder
	for _, list := range [][]Action{p.Background, p.Wave} {
		for _, a := range list {
			fmt.Fprintf(&b, "%v\n", a)
		}
	}
	for _, w := range p.Why {
		fmt.Fprintf(&b, "wait %s\n", strings.Join(strings.Fields(w.Container+" "+w.Reason+" "+w.Message), " "))
	}
	for _, e := range p.Events {
		fmt.Fprintf(&b, "event %s %s: %s\n", e.Type, e.Reason, e.Message)
	}
	return b.String()
}
