package pod

import (
	"errors"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// User annotations that control in-place restarts and updates. Both recreate a container in the existing sandbox.
// Annotation keys call an in-place update a swap.
const (
	// RestartAnnotation requests an in-place restart, as "TOKEN CONTAINER[,CONTAINER…]" or "TOKEN *". Each new token
	// causes one restart.
	RestartAnnotation = "nodelet.dev/restart"
	// UpdateOrderAnnotation selects the order in which containers are updated in place.
	UpdateOrderAnnotation = "nodelet.dev/swap-order"
	// UpdateOrderSerial is the value for one container at a time, each ready before the
	// next.
	UpdateOrderSerial = "serial"
)

// RestartRequest asks for a restart of containers in place, one after another.
type RestartRequest struct {
	// Token identifies the request and makes it idempotent.
	Token string
	// Containers lists the containers in restart order. Empty means all long-running containers.
	Containers []string
}

// ParseRestart parses the value of RestartAnnotation.
func ParseRestart(text string) (RestartRequest, error) {
	fields := strings.Fields(text)
	if len(fields) != 2 {
		return RestartRequest{}, errors.New(`must be a token followed by container names, such as "2 web,db", or "2 *" for all`)
	}
	r := RestartRequest{Token: fields[0]}
	if fields[1] == "*" {
		return r, nil
	}
	seen := map[string]bool{}
	for name := range strings.SplitSeq(fields[1], ",") {
		if name == "" || seen[name] {
			return RestartRequest{}, errors.New("container names must be separated by commas, without spaces or duplicates")
		}
		seen[name] = true
		r.Containers = append(r.Containers, name)
	}
	return r, nil
}

// LongRunningContainers returns the names of the native sidecars and normal containers.
func LongRunningContainers(spec *corev1.PodSpec) []string {
	var names []string
	for i := range spec.InitContainers {
		if c := &spec.InitContainers[i]; IsSidecar(c) {
			names = append(names, c.Name)
		}
	}
	for i := range spec.Containers {
		names = append(names, spec.Containers[i].Name)
	}
	return names
}

// UpdatesSerially reports whether a pod's containers are updated in place one at a time.
func UpdatesSerially(p *corev1.Pod) bool {
	return p.Annotations[UpdateOrderAnnotation] == UpdateOrderSerial
}

// RestartState is the progress of one container's restart.
type RestartState string

// The states of a restart. The last three are final.
const (
	RestartPending    RestartState = "waits"
	RestartInProgress RestartState = "begun"
	RestartDone       RestartState = "restarted"
	RestartFailed     RestartState = "failed"
	RestartSkipped    RestartState = "skipped"
)

// Restart is the state of the latest RestartRequest.
type Restart struct {
	// Annotated is the last token seen in RestartAnnotation. A different one is a new request.
	Annotated string `json:"annotated,omitempty"`
	// Token is the token of the latest request, if any.
	Token string `json:"token,omitempty"`
	// Asked is the time of the request.
	Asked Timestamp     `json:"asked,omitzero"`
	Steps []RestartStep `json:"steps,omitempty"`
	// OldSandbox is the ID of the sandbox that the restart replaces, or "" if the containers restart in place.
	OldSandbox string `json:"oldSandbox,omitempty"`
}

// RestartStep is the restart of one container.
type RestartStep struct {
	Container string       `json:"container"`
	State     RestartState `json:"state"`
	// From is the lowest attempt number that counts as restarted.
	From    uint32 `json:"from,omitempty"`
	Message string `json:"message,omitempty"`
	// At is when the step finished.
	At Timestamp `json:"at,omitzero"`
}

// Finished reports whether all steps have finished. It is true for nil.
func (r *Restart) Finished() bool {
	if r == nil {
		return true
	}
	return !slices.ContainsFunc(r.Steps, func(s RestartStep) bool { return s.State == RestartPending || s.State == RestartInProgress })
}

// InProgress reports whether the restart of a container is in progress.
func (r *Restart) InProgress(container string) bool {
	if r == nil {
		return false
	}
	return slices.ContainsFunc(r.Steps, func(s RestartStep) bool { return s.Container == container && s.State == RestartInProgress })
}

// Replaces reports whether an unfinished step is going to replace a CRI container.
func (r *Restart) Replaces(c Container) bool {
	return r != nil && slices.ContainsFunc(r.Steps, func(s RestartStep) bool {
		isOld := s.State == RestartPending || s.State == RestartInProgress && c.Attempt < s.From
		return s.Container == c.Name && isOld
	})
}

// Succeeded reports whether every container of the request was restarted.
func (r *Restart) Succeeded() bool {
	return !slices.ContainsFunc(r.Steps, func(s RestartStep) bool { return s.State != RestartDone })
}

// String names the request and lists its steps.
func (r *Restart) String() string { return "request " + r.Token + ": " + r.DescribeSteps() }

// DescribeSteps lists the state of each step.
func (r *Restart) DescribeSteps() string {
	parts := make([]string, 0, len(r.Steps))
	for _, s := range r.Steps {
		text := s.Container + " " + string(s.State)
		if s.Message != "" {
			text += " (" + s.Message + ")"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

// Swap is the state of a container's latest in-place image update.
type Swap struct {
	// Good and GoodID are the rollback target: the last image, if any, with which the container was ready before the
	// update, and its digest.
	Good   string `json:"good,omitempty"`
	GoodID string `json:"goodID,omitempty"`
	// To is the new image. Proven means that the container has been ready with it.
	To     string `json:"to"`
	Proven bool   `json:"proven,omitempty"`
}

// StartInPlace is a start of a container in the sandbox of its predecessor, after a swap or a requested restart.
type StartInPlace struct {
	SandboxID string `json:"sandboxID"`
	// From is the attempt number of the instance that started.
	From uint32 `json:"from"`
}
