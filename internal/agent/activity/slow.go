package activity

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/podsync/plan"
)

// slowCallThreshold is how long a call may take before the pod's status mentions it.
const slowCallThreshold = 5 * time.Second

// BeginCall records the start of an action; done records its end.
func (t *Tracker) BeginCall(p *corev1.Pod, a plan.Action) (done func()) {
	t.update(p.UID, func(p *podActivity) { p.calls[&a] = time.Now() })
	return func() { t.update(p.UID, func(p *podActivity) { delete(p.calls, &a) }) }
}

// SlowCalls describes a pod's long-running calls by container name, or under "" for the pod itself. A runtime call can hang
// until its timeout, and nothing else would explain the delay.
func (t *Tracker) SlowCalls(uid types.UID) map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.pods[uid]
	if p == nil {
		return nil
	}
	out := map[string]string{}
	for act, since := range p.calls {
		description := describeOp(act.Op)
		if description == "" || time.Since(since) < slowCallThreshold {
			continue
		}
		text := fmt.Sprintf("waiting since %s for %s", since.UTC().Format(time.RFC3339), description)
		if other := out[act.Container]; other == "" || text < other { // the oldest call wins
			out[act.Container] = text
		}
	}
	return out
}

// describeOp completes "waiting for ..." for an operation. It returns "" for those with their own waiting reason, such as
// pulls and hooks.
func describeOp(op plan.Op) string {
	switch op {
	case plan.OpSetUpVolumes:
		return "the volumes to be set up"
	case plan.OpTearDownVolumes:
		return "the volumes to be removed"
	case plan.OpCreateSandbox:
		return "the container runtime to create the sandbox"
	case plan.OpStopSandbox:
		return "the container runtime to stop the sandbox"
	case plan.OpRemoveSandbox:
		return "the container runtime to remove the sandbox"
	case plan.OpCreateContainer:
		return "the container runtime to create the container"
	case plan.OpStartContainer:
		return "the container runtime to start the container"
	case plan.OpRemoveContainer:
		return "the container runtime to remove the container"
	default:
		return ""
	}
}
