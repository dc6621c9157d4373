package introspection

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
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
	faults := diagnosis.FaultsOf(p)
	if update, isPending := faults.First(diagnosis.UpdatePending); isPending {
		r.Pod, r.Awaited = describePod(p, faults), update.Wait.Cause.Awaited
		return
	}
	exited, hasExited := faults.First(diagnosis.Exited)
	exitIsEarlier := hasExited && isEarlierExit(&exited, since)
	switch {
	case !hasRelease:
	case !exitIsEarlier:
		r.Pod, r.Awaited = describePod(p, faults), faults.Awaited()
	case !exited.Wait.Until.IsZero():
		r.Pod = agentapi.RolloutPod{
			Namespace: p.Namespace, Name: p.Name, Status: "Waiting",
			Why: "container " + exited.Container + " gets this release when its earlier back-off ends; nodelet restart skips that delay",
		}
	}
}

// isEarlierExit reports whether the exit of a fault belongs to a release before the one that began at since.
func isEarlierExit(f *diagnosis.Fault, since time.Time) bool {
	return f.IsSuperseded || f.Exit.FinishedAt.Time.Before(since.Truncate(time.Second))
}

// addRestartedPod explains why a rollout is in progress although its pods are ready. A container's first restart has no back-off, so a
// wait would otherwise never see that crash.
func addRestartedPod(r *agentapi.Rollout, owner apps.Key, pods []corev1.Pod, since time.Time) {
	if r.Phase != apps.RolloutProgressing {
		return
	}
	addPod(r, newestPod(pods, func(p *corev1.Pod) bool {
		if objects.OwnerOf(p) != owner {
			return false
		}
		restarted, found := diagnosis.FaultsOf(p).First(diagnosis.Restarted)
		return found && !isEarlierExit(&restarted, since)
	}), true, since)
}

// dropEndedWait forgets that a rollout's pod lacks a ConfigMap or a Secret that has just arrived. Its worker has yet to try again.
func dropEndedWait(r *agentapi.Rollout, all values.Objects) {
	namespace, name, _ := strings.Cut(r.Awaited.Name, "/")
	key, exists := pod.RefKey(&corev1.Pod{Namespace: namespace}, name), false
	switch r.Awaited.Kind {
	case objects.ConfigMap:
		c, found := all.ConfigMap(key)
		exists = found && (r.Awaited.Key == "" || hasEntry(c.Data, r.Awaited.Key) || hasEntry(c.BinaryData, r.Awaited.Key))
	case objects.Secret:
		s, found := all.Secret(key)
		exists = found && (r.Awaited.Key == "" || hasEntry(s.Data, r.Awaited.Key))
	}
	if exists {
		r.Pod, r.Awaited = agentapi.RolloutPod{}, pod.Awaited{}
	}
}

func hasEntry[V string | []byte](data map[string]V, key string) bool {
	_, found := data[key]
	return found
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

func describePod(p *corev1.Pod, faults diagnosis.Faults) agentapi.RolloutPod {
	row := diagnosis.RowOf(p)
	out := agentapi.RolloutPod{
		Namespace: p.Namespace, Name: p.Name, Status: row.Status, Why: row.Why, Expiry: row.Expiry, State: stateOf(p, faults),
		ImageNotFound: slices.ContainsFunc(faults, func(f diagnosis.Fault) bool { return f.Wait.Cause.ImageNotFound }),
	}
	if row.Status == string(corev1.PodRunning) && row.Ready < row.Total {
		out.Status = "NotReady"
	}
	if update, isPending := faults.First(diagnosis.UpdatePending); isPending { // any other fault is a fault of the previous version
		out.Why, out.Expiry = printable.Line(update.Describe(p)), pod.Expiry{}
		return out
	}
	// A container that waits for an image or a volume is not named, because its log is from the previous version.
	failing, found := faults.First(diagnosis.Exited, diagnosis.Initializing, diagnosis.Unready)
	switch out.Container = failing.Container; {
	case failing.Kind == diagnosis.Exited:
		exit := failing.Exit
		out.KeepsCrashing = failing.KeepsCrashing
		out.LastExit = strings.TrimSpace(fmt.Sprintf("exit code %d (%s) %.500s", exit.ExitCode, exit.Reason, failing.ExitMessage()))
	case !found && p.Spec.RestartPolicy != corev1.RestartPolicyAlways && len(p.Spec.Containers) > 0:
		out.Container = p.Spec.Containers[0].Name // a Job that takes too long
	}
	return out
}

func stateOf(p *corev1.Pod, faults diagnosis.Faults) agentapi.PodState {
	switch {
	case faults.Has(diagnosis.CannotStart):
		return agentapi.PodCannotStart
	case slices.ContainsFunc(faults, func(f diagnosis.Fault) bool { return f.Wait.Reason == "ContainerCreating" }):
		return agentapi.PodCreating
	case faults.Has(diagnosis.Unready) && !faults.Has(diagnosis.Exited, diagnosis.Waiting) && p.Status.Phase == corev1.PodRunning:
		return agentapi.PodUnready
	}
	return ""
}
