package activity

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/podsync/plan"
)

// slowCall is how long a call may take before the status of its pod tells of it.
const slowCall = 5 * time.Second

// BeginCall notes an action that begins, and returns what notes its end.
func (t *Tracker) BeginCall(p *corev1.Pod, a plan.Action) (done func()) {
	t.change(p.UID, func(p *tracked) { p.calls[&a] = time.Now() })
	return func() { t.change(p.UID, func(p *tracked) { delete(p.calls, &a) }) }
}

// Slow returns what has been under way for long in a pod, by container and under the empty
// name for the pod as a whole. The runtime may leave a call unanswered until its timeout,
// and nothing else would say what the pod waits for.
func (t *Tracker) Slow(uid types.UID) map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.pods[uid]
	if p == nil {
		return nil
	}
	out := map[string]string{}
	for act, since := range p.calls {
		what := inWords(act.Op)
		if what == "" || time.Since(since) < slowCall {
			continue
		}
		text := fmt.Sprintf("waiting since %s for %s", since.UTC().Format(time.RFC3339), what)
		if other := out[act.Container]; other == "" || text < other { // the one that began first
			out[act.Container] = text
		}
	}
	return out
}

// inWords returns what is waited for while an operation runs; nothing for those that have a
// reason of their own, such as a pull or a hook.
func inWords(op plan.Op) string {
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
