package plan

import (
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Input is everything a decision depends on.
type Input struct {
	Pod      *corev1.Pod
	Observed pod.Observation
	Record   pod.Record
	// ActedAt is when the last wave ended. An older observation is refused
	// (INV-13); it has a monotonic reading, as Observation.TakenAt has.
	ActedAt time.Time
	Now     pod.Timestamp
	Limits  Limits
	// Uses are sums over what a container made now would use of ConfigMaps and
	// Secrets, by its name: of those that are restarted when that changes.
	Uses map[string]string
}

// Limits are the delays that an administrator may set.
type Limits struct {
	BackoffInitial time.Duration // first restart delay
	BackoffMax     time.Duration // longest restart delay
	BackoffReset   time.Duration // an entry older than this starts anew
	PullInitial    time.Duration // first delay after a failed pull
	PullMax        time.Duration // longest delay after a failed pull
}

// DefaultLimits are the kubelet's values.
func DefaultLimits() Limits {
	return Limits{
		BackoffInitial: 10 * time.Second,
		BackoffMax:     300 * time.Second,
		BackoffReset:   10 * time.Minute,
		PullInitial:    10 * time.Second,
		PullMax:        300 * time.Second,
	}
}

// Op is what an action does.
type Op uint8

// The operations. Each is one call to the runtime or to the volumes, or a hook.
const (
	OpSetUpVolumes Op = iota + 1
	OpCreateSandbox
	OpCreateContainer
	OpStartContainer
	OpKillContainer // SIGKILL past the runtime, when stopping keeps failing
	OpRemoveContainer
	OpStopSandbox
	OpRemoveSandbox
	OpTearDownVolumes
	OpResizeSandbox
	OpResizeContainer
	OpRefreshVolumes
	// OpKillShim ends the process that the runtime has beside the containers of a pod,
	// when it does not tell that one of them is dead. ID is that container, or the sandbox.
	OpKillShim
	// What follows takes its time and is part of no wave; see Plan.Beside.
	OpPullImage
	OpPostStart
	OpPreStop
	OpStopContainer
)

// String returns the operation as transcripts and logs write it.
func (o Op) String() string {
	names := [...]string{
		"none", "set-up-volumes", "create-sandbox", "create-container", "start-container",
		"kill-container", "remove-container", "stop-sandbox", "remove-sandbox", "tear-down-volumes", "resize-sandbox", "resize-container",
		"refresh-volumes", "kill-shim",
		"pull-image", "post-start", "pre-stop", "stop-container",
	}
	if int(o) < len(names) {
		return names[o]
	}
	return fmt.Sprintf("op(%d)", uint8(o))
}

// Action is one thing to do now.
type Action struct {
	Op Op
	// Container is the name of the container, empty for sandboxes and volumes.
	Container string
	// ID is the container or sandbox acted upon. For OpCreateContainer it is the
	// sandbox to create it in.
	ID string
	// Attempt is the number of the sandbox or container to make. The runtime
	// reserves names by it, so a stale plan fails instead of making a second one. For
	// volumes it is the VolumesWanted that is being done.
	Attempt uint32
	// Image is the image as the spec has it (pull) or as it was resolved (create).
	Image string
	// PreviousImage is the image of a container that is made once more as it was, since that of
	// its spec cannot be pulled; empty for any other. See PodFor.
	PreviousImage string
	// ResetEmptyDirs empties the container's exclusive emptyDir volumes before it is created or started.
	ResetEmptyDirs bool
	// TriesCommand marks the start of an idle slot that can fall back. ImageCommand creates the fallback.
	TriesCommand, ImageCommand bool
	// GraceSeconds is the time between the stop signal and the kill.
	GraceSeconds int64
	// Resources are what a sandbox or container is to have. Resource says which of them
	// are asked for: cpu or memory, or both when it is empty.
	Resources pod.Resources
	Resource  corev1.ResourceName
	// Shrinks says that a memory limit may be about to shrink, so that what is in
	// use is to be looked at first.
	Shrinks bool
	// Signal is what is sent first when a container is stopped, since the runtime does
	// not do so itself; empty where it does.
	Signal string
	// Message says why, for the Killing event that the first of preStop hook and
	// stop begins with; empty when that was told already.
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
			b.WriteString(" with " + a.PreviousImage + " as before")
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
			b.WriteString(" if its use of memory allows it")
		}
	default:
	}
	if a.ResetEmptyDirs {
		b.WriteString(" with empty volumes")
	}
	if a.Message != "" {
		fmt.Fprintf(&b, " (%s)", a.Message)
	}
	return b.String()
}

// Event is something that happened by decision, to be told to the user.
type Event struct {
	Container string
	Type      string // corev1.EventTypeNormal or corev1.EventTypeWarning
	Reason    string
	Message   string
}

// Plan is the answer of Compute.
type Plan struct {
	// Wave are the actions to run now, side by side; only starts run one after
	// another, in the order given. When the wave is over the pod is inspected
	// and computed again.
	Wave []Action
	// Background is all that is wanted now and takes its time: pulls, hooks and stops,
	// at most one of a kind for each container. They run beside the waves, so that a
	// slow one holds up nobody else. What runs already goes on while it is listed,
	// and is to be cancelled when it is not.
	Background []Action
	// InspectFirst says that the observation is missing or stale; everything else
	// in the plan is empty then, except the record as it was.
	InspectFirst bool
	// Record is what to remember. It is to be stored before the wave runs.
	Record pod.Record
	// WakeAt is when to compute again if nothing happens; zero means never.
	WakeAt pod.Timestamp
	Why    []pod.Wait
	Events []Event
}

// Result is how an action ended.
type Result struct {
	Action Action
	Err    error
	// Image is what the runtime resolved a pulled image to.
	Image string
}

// String describes the plan in lines, for transcripts and the state dump.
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

// Strings returns actions as logs write them.
func Strings(actions []Action) []string {
	out := make([]string, 0, len(actions))
	for _, a := range actions {
		out = append(out, a.String())
	}
	return out
}
