package introspection

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/minready"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

// This file examines the containers of a rollout that its controller calls complete. Package revision watches for crashes only during
// a trial. A wait must not succeed between two crashes either if there is no trial, as after a first install or for a bare Pod.

const checkingReadiness = "checking that the pods stay ready"

// runningPods has the pods that are not being deleted, by workload or bare Pod.
type runningPods map[apps.Key][]*podsync.Report

func runningPodsOf(reports []*podsync.Report) runningPods {
	out := runningPods{}
	for _, report := range reports {
		if report.Deletion == nil && report.Status != nil {
			owner := objects.OwnerOf(report.Pod)
			out[owner] = append(out[owner], report)
		}
	}
	return out
}

// confirm puts a complete rollout back in progress while the readiness of a pod proves nothing yet. release is the zero value for a
// bare Pod.
func (all runningPods) confirm(r *agentapi.Rollout, key apps.Key, release *revision.ReleaseState, now time.Time) {
	for _, report := range all[key] {
		switch {
		case r.Phase != apps.RolloutComplete:
			return
		case release.State == revision.Settled && isBetweenCrashes(report, release.StateSince, now):
			r.Phase, r.Reason, r.Message = apps.RolloutProgressing, apps.ReasonStarting, revision.SteadinessNote
		case hasJustStartedUnprobed(report, now):
			r.Phase, r.Reason, r.Message = apps.RolloutProgressing, apps.ReasonStarting, checkingReadiness
		}
	}
}

// hasJustStartedUnprobed reports whether a pod may be ready only because its program has yet to crash. A workload's controller waits
// for one pod of a release, but not for the others, nor after a scale-up or a reboot.
func hasJustStartedUnprobed(report *podsync.Report, now time.Time) bool {
	return !apps.ServersAreProbed(&report.Pod.Spec) && isRecent(lastStart(report), now, minready.StabilizationPeriod(0))
}

// isBetweenCrashes reports whether a container has crashed, and its pod has not been ready for long since. The container need not run
// again, because a report can show a crash that the controller has yet to see.
func isBetweenCrashes(report *podsync.Report, servingSince, now time.Time) bool {
	var readySince time.Time
	if ready := podutil.GetPodReadyCondition(*report.Status); ready != nil && ready.Status == corev1.ConditionTrue {
		readySince = ready.LastTransitionTime.Time
	}
	for c := range pod.Containers(&report.Pod.Spec) {
		exit := report.Record.Container(c.Name).Exit
		latest, _ := report.Observed.Latest(c.Name)
		if exit == nil || exit.SandboxID != latest.SandboxID || isSuperseded(report.Pod, c.Name, exit) {
			continue
		}
		isCrash := exit.Unhealthy || exit.ExitCode != 0 && !exit.IsLost() // some programs exit with 0 by design
		steadySince := pod.Latest(readySince, pod.Latest(exit.FinishedAt, latest.StartedAt))
		if isCrash && exit.FinishedAt.After(servingSince) && isRecent(steadySince, now, revision.SteadyPeriod) {
			return true
		}
	}
	return false
}

// isRecent is false for a time in the future, so that a clock that was set back prolongs no wait.
func isRecent(t, now time.Time, period time.Duration) bool {
	return !t.After(now) && now.Sub(t) < period
}

// addStarts adds when the containers of a rollout have started. The status of a pod has only whole seconds.
func (all runningPods) addStarts(r *agentapi.Rollout, key apps.Key) {
	for _, report := range all[key] {
		start := lastStart(report)
		r.LastStart = pod.Latest(r.LastStart, start)
		r.OldestPodStart = pod.EarliestTime(r.OldestPodStart, start)
	}
}

// lastStart returns when the newest running container of a pod has started, or zero.
func lastStart(report *podsync.Report) (last time.Time) {
	for i := range report.Observed.Containers {
		if c := &report.Observed.Containers[i]; c.State == pod.StateRunning {
			last = pod.Latest(last, c.StartedAt)
		}
	}
	return last
}
