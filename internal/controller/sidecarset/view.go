package sidecarset

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/controller/containerstate"
	"nodelet.dev/nodelet/internal/controller/hotupgrade"
	"nodelet.dev/nodelet/internal/pod"
)

// PodView is a worker's report about a pod, with the current time and the hash function that [PodState.Observe] needs to
// interpret the report.
type PodView struct {
	*containerstate.Report
	ConfigHash pod.ConfigHashFunc
	Now        pod.Timestamp
}

// Observe fills in the observed state of the pod.
func (p *PodState) Observe(view PodView) {
	p.Containers = map[string]hotupgrade.ContainerState{}
	if view.Status == nil {
		return
	}
	p.Phase = view.Status.Phase
	// A creation time in the future predates a backward clock step, and is ignored.
	if sandbox, ok := view.Observed.Newest(); ok && !sandbox.CreatedAt.After(view.Now.Wall) {
		p.SandboxCreated = pod.FromWallTime(sandbox.CreatedAt, view.Now)
	}
	for _, c := range view.Observed.Containers {
		p.LastStart = pod.Latest(p.LastStart, c.StartedAt)
	}
	if cond := podutil.GetPodReadyCondition(*view.Status); cond != nil {
		p.Ready = cond.Status == corev1.ConditionTrue && !view.Record.PassedEarly(view.Pod)
		p.Since = pod.Latest(cond.LastTransitionTime.Time, p.ReadySince.Wall)
	}
	for _, list := range [][]corev1.ContainerStatus{view.Status.InitContainerStatuses, view.Status.ContainerStatuses} {
		for i := range list {
			p.Restarts += list[i].RestartCount
			p.Containers[list[i].Name] = view.container(&list[i])
		}
	}
}

func (v PodView) container(status *corev1.ContainerStatus) hotupgrade.ContainerState {
	observed, _ := v.Observed.Latest(status.Name)
	out := hotupgrade.ContainerState{
		RunsCurrentSpec: pod.RunsCurrentSpec(v.Pod, v.Observed, status.Name),
		Exited:          observed.State == pod.StateExited,
		Ready:           status.Ready && !v.Record.Container(status.Name).Probed.PassedEarly(),
		Restarts:        status.RestartCount,
		ImageID:         status.ImageID,
	}
	if spec, _ := pod.Find(&v.Pod.Spec, status.Name); spec != nil && pod.Injected(spec) {
		v.observeHealth(spec, observed, &out)
		v.observeConfigHash(status.Name, observed, &out)
	}
	for _, w := range v.Waits {
		if w.Container != status.Name {
			continue
		}
		if !isProgressing(w.Reason) {
			out.Problem = w.Reason + ": " + w.Message
		}
		if w.Reason == pod.ReasonUpdateBlocked {
			out.UpdateBlocked = true
		}
	}
	return out
}

// observeHealth adds a sidecar's exits and probe results from the worker's checkpoint.
func (v PodView) observeHealth(spec *corev1.Container, observed pod.Container, out *hotupgrade.ContainerState) {
	record := v.Record.Container(spec.Name)
	out.Crashed = v.Crashed(spec)
	out.Probe = pod.ProbeOf(spec, pod.Handover)
	if record.Probed.ContainerID == observed.ID {
		out.Probed = record.Probed
		out.Started = pod.FromWallTime(observed.StartedAt, v.Now)
	}
}

// observeConfigHash compares the configuration that a container started with to the current configuration, and records the
// result in out.
func (v PodView) observeConfigHash(name string, observed pod.Container, out *hotupgrade.ContainerState) {
	if !slices.Contains(pod.RestartsOnChange(v.Pod), name) {
		return
	}
	started, current := v.Record.ConfigHashOf(observed), v.ConfigHash(v.Pod, name)
	if pod.SameHash(started, current) {
		out.ConfigHash = cmp.Or(current, started)
		return
	}
	out.ConfigHash = started
	out.ConfigOutdated = true
	if assigned, _ := pod.RolloutConfigHash(v.Pod, name); assigned == current {
		out.RunsCurrentSpec = false // the worker is about to restart it
	}
}

// isProgressing reports whether a waiting reason indicates normal progress rather than an error.
func isProgressing(reason string) bool {
	return slices.Contains([]string{
		"ContainerCreating", "PodInitializing", "PostStartHook", pod.ReasonUpdateBlocked, "RestartingAllContainers",
		"Terminating",
	}, reason)
}
