package status

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Reasons of what the runtime was not asked about yet.
const (
	reasonRuntimeNotReady = "RuntimeNotReady"
	reasonContainerState  = "ContainerStatusUnknown"
)

// Unseen is why the runtime has not told yet what pods do.
type Unseen struct {
	// Since is when the agent began to ask, and BootID the boot that it runs in.
	Since   time.Time
	BootID  string
	Message string
}

// Status returns what can be told of a pod that was not looked at since the agent
// started. Its last status is not the present: what ran may have ended meanwhile, and
// has for sure when the machine was restarted. Ends, counts and addresses stay true.
func (u Unseen) Status(rec *pod.Record) corev1.PodStatus {
	out := *rec.Status.DeepCopy()
	if Terminal(out.Phase) {
		return out
	}
	state := corev1.ConditionUnknown
	out.Phase, out.Reason, out.Message = corev1.PodUnknown, reasonRuntimeNotReady, "not known whether the pod runs: "+u.Message
	// A record is brought to the boot in which the pod is looked at.
	if rec.Started.BootID != u.BootID {
		state = corev1.ConditionFalse
		out.Phase, out.Message = corev1.PodPending, "not started since the machine restarted: "+u.Message
	}
	for _, list := range [][]corev1.ContainerStatus{out.InitContainerStatuses, out.ContainerStatuses, out.EphemeralContainerStatuses} {
		for i := range list {
			if s := &list[i]; s.State.Running != nil {
				s.State = corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reasonContainerState}}
				s.Ready, s.Started = false, new(bool)
			}
		}
	}
	out.Conditions = slices.DeleteFunc(out.Conditions, func(c corev1.PodCondition) bool { return c.Type == SwapPending })
	for i := range out.Conditions {
		switch c := &out.Conditions[i]; c.Type {
		case corev1.PodReadyToStartContainers, corev1.PodInitialized, corev1.PodReady, corev1.ContainersReady:
			if c.Status == corev1.ConditionTrue {
				c.Status, c.Reason, c.Message, c.LastTransitionTime = state, reasonRuntimeNotReady, u.Message, second(u.Since)
			}
		default:
		}
	}
	return out
}
