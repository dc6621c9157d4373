package logs

import (
	"net/http"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// statusOf returns the status of a container, which is empty when there is none.
func statusOf(r podsync.Report, name string) corev1.ContainerStatus {
	if r.Status == nil {
		return corev1.ContainerStatus{}
	}
	for _, list := range [][]corev1.ContainerStatus{
		r.Status.InitContainerStatuses, r.Status.ContainerStatuses,
		r.Status.EphemeralContainerStatuses,
	} {
		for _, s := range list {
			if s.Name == name {
				return s
			}
		}
	}
	return corev1.ContainerStatus{}
}

// newestInstance returns the attempt number of the latest container instance that ran, according to the runtime and the
// persisted pod state. It falls back to logs, the attempts that have a log file.
func newestInstance(r podsync.Report, name string, logs []uint32) (attempt uint32, ran bool) {
	cr := r.Record.Container(name)
	inst, seen := r.Observed.Latest(name)
	switch {
	case seen && (cr.Exit == nil || inst.Attempt > cr.Exit.Attempt) && (inst.State == pod.StateRunning || inst.State == pod.StateExited):
		return inst.Attempt, true
	case !seen && cr.Running != "" && cr.Attempts > 0:
		return cr.Attempts - 1, true // the runtime's status has not been queried yet
	case cr.Exit != nil:
		return cr.Exit.Attempt, true
	case len(logs) > 0:
		return slices.Max(logs), true
	}
	return 0, false
}

// requestedAttempt returns the attempt that a log request refers to.
func requestedAttempt(r podsync.Report, name string, previous bool, logs []uint32) (uint32, error) {
	key := pod.KeyOf(r.Pod)
	st := statusOf(r, name)
	newest, ran := newestInstance(r, name, logs)
	if !previous {
		if !ran {
			return 0, waitingToStartError(r, name)
		}
		return newest, nil
	}
	cr := r.Record.Container(name)
	if t := st.LastTerminationState.Terminated; t != nil {
		for _, e := range []*pod.Exit{cr.Exit, cr.Previous} {
			if e != nil && strings.HasSuffix(t.ContainerID, "://"+e.ContainerID) {
				return e.Attempt, nil
			}
		}
	}
	// An instance that is no longer recorded may still have a log.
	older := slices.DeleteFunc(slices.Clone(logs), func(n uint32) bool { return ran && n >= newest })
	if len(older) == 0 {
		return 0, agentapi.NewStatusError(http.StatusBadRequest, "previous terminated container %q in pod %q not found", name, key.Name)
	}
	return slices.Max(older), nil
}

// waitingToStartError is the error about a container that has not run.
func waitingToStartError(r podsync.Report, name string) error {
	reason := ""
	switch w := statusOf(r, name).State.Waiting; {
	case w != nil:
		reason = w.Reason
	case len(r.Waits) > 0:
		reason = r.Waits[0].Reason
	}
	if reason == "" {
		return agentapi.NewStatusError(http.StatusBadRequest, "container %q in pod %q is waiting to start - no logs yet", name, r.Pod.Name)
	}
	return agentapi.NewStatusError(http.StatusBadRequest, "container %q in pod %q is waiting to start: %s", name, r.Pod.Name, reason)
}

// instanceExited reports whether an instance has exited, as far as is known.
func instanceExited(r podsync.Report, name string, attempt uint32) bool {
	cr := r.Record.Container(name)
	if cr.Exit != nil && cr.Exit.Attempt >= attempt {
		return true
	}
	inst, seen := r.Observed.Latest(name)
	if !seen {
		return cr.Running == "" // a recorded running container may not have been queried yet
	}
	return inst.Attempt > attempt || (inst.Attempt == attempt && inst.State == pod.StateExited)
}

// containerFinished reports whether a container will not be restarted.
func containerFinished(r podsync.Report, name string) bool {
	if r.Status == nil {
		return false
	}
	return r.Phase >= pod.PhaseTerminated || status.Terminal(r.Status.Phase) ||
		statusOf(r, name).State.Terminated != nil
}
