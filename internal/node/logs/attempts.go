package logs

import (
	"net/http"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// latestAttempt returns the number of a container's latest attempt that ran, according to the runtime status
// (r.Observed) and the checkpoint (r.Record). It falls back to logs, the attempts that have a log file.
func latestAttempt(r podsync.Report, name string, logs []uint32) (attempt uint32, ran bool) {
	saved := r.Record.Container(name)
	latest, seen := r.Observed.Latest(name)
	switch {
	case seen && (saved.Exit == nil || latest.Attempt > saved.Exit.Attempt) &&
		(latest.State == pod.StateRunning || latest.State == pod.StateExited):
		return latest.Attempt, true
	case !seen && saved.Running != "" && saved.Attempts > 0:
		return saved.Attempts - 1, true // the runtime's status has not been queried yet
	case saved.Exit != nil:
		return saved.Exit.Attempt, true
	case len(logs) > 0:
		return slices.Max(logs), true
	}
	return 0, false
}

// requestedAttempt returns the attempt that a log request refers to.
func requestedAttempt(r podsync.Report, name string, previous bool, logs []uint32) (uint32, error) {
	key := pod.KeyOf(r.Pod)
	st := pod.StatusOf(r.Status, name)
	newest, ran := latestAttempt(r, name, logs)
	if !previous {
		if !ran {
			return 0, waitingToStartError(r, name)
		}
		return newest, nil
	}
	saved := r.Record.Container(name)
	if t := st.LastTerminationState.Terminated; t != nil {
		for _, e := range []*pod.Exit{saved.Exit, saved.Previous} {
			if e != nil && strings.HasSuffix(t.ContainerID, "://"+e.ContainerID) {
				return e.Attempt, nil
			}
		}
	}
	// An attempt that is no longer in the checkpoint may still have a log.
	older := slices.DeleteFunc(slices.Clone(logs), func(n uint32) bool { return ran && n >= newest })
	if len(older) == 0 {
		return 0, agentapi.NewStatusError(http.StatusBadRequest, "previous terminated container %q in pod %q not found", name, key.Name)
	}
	return slices.Max(older), nil
}

// waitingToStartError is the error about a container that has not run.
func waitingToStartError(r podsync.Report, name string) error {
	reason := ""
	switch w := pod.StatusOf(r.Status, name).State.Waiting; {
	case w != nil:
		reason = w.Reason
	case len(r.Waits) > 0: // the reasons why the pod's sync is blocked
		reason = r.Waits[0].Reason
	}
	if reason == "" {
		return agentapi.NewStatusError(http.StatusBadRequest, "container %q in pod %q is waiting to start - no logs yet", name, r.Pod.Name)
	}
	return agentapi.NewStatusError(http.StatusBadRequest, "container %q in pod %q is waiting to start: %s", name, r.Pod.Name, reason)
}

// attemptExited reports whether a container attempt has exited, as far as is known.
func attemptExited(r podsync.Report, name string, attempt uint32) bool {
	saved := r.Record.Container(name)
	if saved.Exit != nil && saved.Exit.Attempt >= attempt {
		return true
	}
	latest, seen := r.Observed.Latest(name)
	if !seen {
		return saved.Running == "" // the runtime's status may not have been queried yet
	}
	return latest.Attempt > attempt || (latest.Attempt == attempt && latest.State == pod.StateExited)
}

// containerFinished reports whether a container will not be restarted.
func containerFinished(r podsync.Report, name string) bool {
	if r.Status == nil {
		return false
	}
	return r.Phase >= pod.PhaseTerminated || status.Terminal(r.Status.Phase) ||
		pod.StatusOf(r.Status, name).State.Terminated != nil
}
