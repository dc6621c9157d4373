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

// newestInstance returns the number of the newest instance of a container that
// ran, by what the runtime shows and by what is remembered. logs are the numbers
// of the instances that left a log: they say what nobody remembers.
func newestInstance(r podsync.Report, name string, logs []uint32) (attempt uint32, ran bool) {
	cr := r.Record.Container(name)
	inst, seen := r.Observed.Latest(name)
	switch {
	case seen && (cr.Exit == nil || inst.Attempt > cr.Exit.Attempt) && (inst.State == pod.StateRunning || inst.State == pod.StateExited):
		return inst.Attempt, true
	case !seen && cr.Running != "" && cr.Attempts > 0:
		return cr.Attempts - 1, true // the agent has not looked yet
	case cr.Exit != nil:
		return cr.Exit.Attempt, true
	case len(logs) > 0:
		return slices.Max(logs), true
	}
	return 0, false
}

// instanceOf returns which instance of a container a request for its log means.
func instanceOf(r podsync.Report, name string, previous bool, logs []uint32) (uint32, error) {
	key := pod.KeyOf(r.Pod)
	st := statusOf(r, name)
	newest, ran := newestInstance(r, name, logs)
	if !previous {
		if !ran {
			return 0, waitingToStart(r, name)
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
	// Of what nobody remembers the log may be left.
	older := slices.DeleteFunc(slices.Clone(logs), func(n uint32) bool { return ran && n >= newest })
	if len(older) == 0 {
		return 0, agentapi.Refuse(http.StatusBadRequest, "previous terminated container %q in pod %q not found", name, key.Name)
	}
	return slices.Max(older), nil
}

// waitingToStart is the error about a container that has not run.
func waitingToStart(r podsync.Report, name string) error {
	reason := ""
	switch w := statusOf(r, name).State.Waiting; {
	case w != nil:
		reason = w.Reason
	case len(r.Waits) > 0:
		reason = r.Waits[0].Reason
	}
	if reason == "" {
		return agentapi.Refuse(http.StatusBadRequest, "container %q in pod %q is waiting to start - no logs yet", name, r.Pod.Name)
	}
	return agentapi.Refuse(http.StatusBadRequest, "container %q in pod %q is waiting to start: %s", name, r.Pod.Name, reason)
}

// instanceOver reports whether an instance has ended, as far as is known.
func instanceOver(r podsync.Report, name string, attempt uint32) bool {
	cr := r.Record.Container(name)
	if cr.Exit != nil && cr.Exit.Attempt >= attempt {
		return true
	}
	inst, seen := r.Observed.Latest(name)
	if !seen {
		return cr.Running == "" // else the agent has not looked yet
	}
	return inst.Attempt > attempt || (inst.Attempt == attempt && inst.State == pod.StateExited)
}

// containerOver reports whether no other instance of a container is to come.
func containerOver(r podsync.Report, name string) bool {
	if r.Status == nil {
		return false
	}
	return r.Phase >= pod.PhaseTerminated || status.Terminal(r.Status.Phase) ||
		statusOf(r, name).State.Terminated != nil
}
