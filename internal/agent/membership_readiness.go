package agent

import (
	"context"
	"errors"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/cluster/registration"
	"nodelet.dev/nodelet/internal/server"
)

// runtimeGracePeriod is how long a ready node stays ready while its runtime is unreachable, as during an upgrade of containerd. It
// covers the kubelet's 30 seconds, and the time that the client needs to reconnect.
const runtimeGracePeriod = 30*time.Second + 4*time.Second

// nodeReadiness decides the Ready condition of the Node. It belongs to the goroutine that maintains the Node.
type nodeReadiness struct {
	wasReady         bool
	unreachableSince time.Time // zero if the runtime answered the last check
}

// inherit takes over the readiness that the previous agent has reported in this boot, so that a restart of the agent does not make
// the node NotReady while the runtime's first answers are outstanding.
func (r *nodeReadiness) inherit(node *corev1.Node, bootID string) {
	r.wasReady = node.Status.NodeInfo.BootID == bootID && registration.Readiness(node) == corev1.ConditionTrue
}

// problems returns why the node is not ready. began is when this update of the Node first called the runtime.
func (r *nodeReadiness) problems(ctx context.Context, a api, began time.Time) []string {
	checks := a.Checks(ctx)
	switch {
	case !slices.ContainsFunc(checks, isRuntimeUnreachable):
		r.unreachableSince = time.Time{}
	case r.unreachableSince.IsZero():
		r.unreachableSince = began
	}
	if time.Now().Before(r.graceEnd()) {
		checks = slices.DeleteFunc(checks, isRuntimeUnreachable)
	}
	problems := nodeProblems(checks, a.SuspensionReason())
	r.wasReady = len(problems) == 0
	return problems
}

// graceEnd returns when the current grace period ends, or zero if there is none.
func (r *nodeReadiness) graceEnd() time.Time {
	if !r.wasReady || r.unreachableSince.IsZero() {
		return time.Time{}
	}
	return r.unreachableSince.Add(runtimeGracePeriod)
}

// nodeProblems returns the failed checks that make a node not ready, or else why it is suspended.
func nodeProblems(checks []server.Check, suspension string) (problems []string) {
	for _, check := range checks {
		// A source that has not synced yet, or a runtime failure that affects one pod, does not prevent other pods from
		// running.
		if check.Err != nil && check.Name != "sources" && check.Name != "pods" {
			problems = append(problems, check.Err.Error())
		}
	}
	if suspension != "" && len(problems) == 0 { // so that no pods are scheduled here
		problems = append(problems, suspension)
	}
	return problems
}

func isRuntimeUnreachable(c server.Check) bool {
	return errors.As(c.Err, new(introspection.RuntimeUnreachableError))
}
