package status

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Reasons for pods and containers that have not been inspected yet.
const (
	reasonRuntimeNotReady = "RuntimeNotReady"
	reasonStatusUnknown   = "ContainerStatusUnknown"
)

// Uninspected explains why pods have not been inspected since the agent started.
type Uninspected struct {
	// Since is when the agent started, and BootID is the current boot.
	Since   time.Time
	BootID  string
	Message string
}

// Status returns the status of a pod that has not been inspected yet. Its stored status is stale: running containers
// may have exited, and certainly have after a reboot. Terminated states, restart counts and IPs are kept.
func (u Uninspected) Status(rec *pod.Record) corev1.PodStatus {
	out := *rec.Status.DeepCopy()
	if Terminal(out.Phase) {
		return out
	}
	state := corev1.ConditionUnknown
	out.Phase, out.Reason, out.Message = corev1.PodUnknown, reasonRuntimeNotReady, "the state of the pod is unknown: "+u.Message
	// The first sync after a reboot rebases the record to the new boot ID.
	if rec.Started.BootID != u.BootID {
		state = corev1.ConditionFalse
		out.Phase, out.Message = corev1.PodPending, "not started since the node rebooted: "+u.Message
	}
	for _, list := range [][]corev1.ContainerStatus{out.InitContainerStatuses, out.ContainerStatuses, out.EphemeralContainerStatuses} {
		for i := range list {
			if s := &list[i]; s.State.Running != nil {
				s.State = corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reasonStatusUnknown}}
				s.Ready, s.Started = false, new(bool)
			}
		}
	}
	out.Conditions = slices.DeleteFunc(out.Conditions, func(c corev1.PodCondition) bool { return c.Type == InPlaceUpdatePending })
	for i := range out.Conditions {
		switch c := &out.Conditions[i]; c.Type {
		case corev1.PodReadyToStartContainers, corev1.PodInitialized, corev1.PodReady, corev1.ContainersReady:
			if c.Status == corev1.ConditionTrue {
				c.Status, c.Reason, c.Message, c.LastTransitionTime = state, reasonRuntimeNotReady, u.Message, apiTime(u.Since)
			}
		default:
		}
	}
	return out
}
