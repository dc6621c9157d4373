package introspection

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// This file finds and describes the pod that a rollout waits for. It never describes a fault of an earlier release, because the user
// would take a correction for wrong.

func hasKey(key types.NamespacedName) func(*corev1.Pod) bool {
	return func(p *corev1.Pod) bool { return pod.KeyOf(p) == key }
}

// newestPod returns the newest matching pod that is not being deleted, or nil.
func newestPod(pods []corev1.Pod, matches func(*corev1.Pod) bool) (newest *corev1.Pod) {
	for i := range pods {
		p := &pods[i]
		if p.DeletionTimestamp == nil && matches(p) && (newest == nil || newest.CreationTimestamp.Before(&p.CreationTimestamp)) {
			newest = p
		}
	}
	return newest
}

// addPod describes a pod in a rollout, unless the pod is nil or shows an earlier release. A pod without the release shows it only in
// a pending update. since is when the release began, or zero.
func addPod(r *agentapi.Rollout, p *corev1.Pod, hasRelease bool, since time.Time) {
	if p == nil {
		return
	}
	faults := status.FaultsOf(p)
	if update, isPending := faults.First(status.UpdatePending); isPending {
		r.Pod, r.Awaited = describePod(p), update.Wait.Cause.Awaited
		return
	}
	exited, hasExited := faults.First(status.Exited)
	exitIsEarlier := hasExited && (exited.IsSuperseded || exited.Exit.FinishedAt.Time.Before(since.Truncate(time.Second)))
	if hasRelease && !exitIsEarlier {
		r.Pod, r.Awaited = describePod(p), faults.Awaited()
	}
}

func addWorkloadPod(r *agentapi.Rollout, w *workload.Progress, pods []corev1.Pod) {
	matches := hasKey(types.NamespacedName{Namespace: w.Key.Namespace, Name: w.Status.Pod})
	if w.Key.Kind == "Job" {
		matches = func(p *corev1.Pod) bool {
			owner, _ := apps.OwnerOf(p)
			return owner == w.Key && p.Status.Phase != corev1.PodSucceeded
		}
	}
	releaseState := &w.State.Rollout.ReleaseState
	if p := newestPod(pods, matches); p != nil && r.Hook == (apps.Key{}) {
		addPod(r, p, w.HasRelease(p), releaseState.Since.Wall)
	}
	if postponed := releaseState.Failure; postponed != nil && postponed.Waiting {
		r.Awaited = postponed.Awaited
	}
}

func addSidecarSetPod(r *agentapi.Rollout, set controller.SidecarSetView, pods []corev1.Pod) {
	isOld := slices.ContainsFunc(set.Pods, func(s sidecarset.PodUpdateStatus) bool {
		return s.Key == set.Progress.Pod && s.State == sidecarset.StateOld
	})
	addPod(r, newestPod(pods, hasKey(set.Progress.Pod)), !isOld, time.Time{})
}

// lastStarts returns when a running container last started, for each workload and each bare Pod. The status has only whole seconds.
func lastStarts(reports []*podsync.Report) map[apps.Key]time.Time {
	out := map[apps.Key]time.Time{}
	for _, report := range reports {
		owner := objects.OwnerOf(report.Pod)
		for i := range report.Observed.Containers {
			if c := &report.Observed.Containers[i]; c.State == pod.StateRunning {
				out[owner] = pod.Latest(out[owner], c.StartedAt)
			}
		}
	}
	return out
}

func describePod(p *corev1.Pod) agentapi.RolloutPod {
	row, faults := status.RowOf(p), status.FaultsOf(p)
	out := agentapi.RolloutPod{
		Namespace: p.Namespace, Name: p.Name, Status: row.Status, Why: row.Why, Expiry: row.Expiry, State: stateOf(p, faults),
		ImageNotFound: slices.ContainsFunc(faults, func(f status.Fault) bool { return f.Wait.Cause.ImageNotFound }),
	}
	if row.Status == string(corev1.PodRunning) && row.Ready < row.Total {
		out.Status = "NotReady"
	}
	if update, isPending := faults.First(status.UpdatePending); isPending { // any other fault is a fault of the previous version
		out.Why, out.Expiry = printable.Line(update.Describe(p)), pod.Expiry{}
		return out
	}
	// A container that waits for an image or a volume is not named, because its log is from the previous version.
	failing, found := faults.First(status.Exited, status.Initializing, status.Unready)
	switch out.Container = failing.Container; {
	case failing.Kind == status.Exited:
		exit := failing.Exit
		s, _ := podutil.GetContainerStatus(slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses), failing.Container)
		out.Restarts = s.RestartCount
		out.LastExit = strings.TrimSpace(fmt.Sprintf("exit code %d (%s) %.500s", exit.ExitCode, exit.Reason, failing.ExitMessage()))
	case !found && p.Spec.RestartPolicy != corev1.RestartPolicyAlways && len(p.Spec.Containers) > 0:
		out.Container = p.Spec.Containers[0].Name // a Job that takes too long
	}
	return out
}

func stateOf(p *corev1.Pod, faults status.Faults) agentapi.PodState {
	switch {
	case faults.Has(status.CannotStart):
		return agentapi.PodCannotStart
	case slices.ContainsFunc(faults, func(f status.Fault) bool { return f.Wait.Reason == "ContainerCreating" }):
		return agentapi.PodCreating
	case faults.Has(status.Unready) && !faults.Has(status.Exited, status.Waiting) && p.Status.Phase == corev1.PodRunning:
		return agentapi.PodUnready
	}
	return ""
}
