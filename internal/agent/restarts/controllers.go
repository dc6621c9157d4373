package restarts

import (
	"maps"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/podmanager"
)

// controllers implements [podmanager.UpdateControllers] from the manifests alone: the installed version is the good revision, and
// no pod is rolled back.
type controllers struct {
	change
	owner   apps.Object // nil for a bare Pod
	running *corev1.Pod // as declared
}

func (c *controllers) SidecarsFor(desired *corev1.Pod, _ pod.Timestamp) (pod.Sidecars, error) {
	return c.after.sidecarsFor(desired), nil
}

func (c *controllers) SidecarRevisions() (revisions injection.RevisionIndex, stored bool) {
	revisions = maps.Clone(c.before.revisions)
	maps.Copy(revisions, c.after.revisions)
	return revisions, true
}

func (c *controllers) SidecarDrift(desired *corev1.Pod, running, fresh pod.Sidecars) string {
	return injection.Drift(running, fresh, func(set string) bool {
		return c.rollsOut(named(c.before.sets, set), named(c.after.sets, set), desired)
	})
}

// WithDirectives marks the containers that a new revision restarts for their values. No other pin applies without a rollback.
func (c *controllers) WithDirectives(next *corev1.Pod, instance *podmanager.Instance, desired *corev1.Pod, _ pod.Sidecars) *corev1.Pod {
	if c.owner == nil || apps.RevisionOf(desired) == apps.RevisionOf(c.running) || instance.AwaitsRestartRequestOf(next) {
		return next
	}
	var directives pod.Directives
	for spec := range pod.Containers(&next.Spec) {
		latest, _ := instance.Report.Observed.Latest(spec.Name)
		if !pod.Injected(spec) && latest.HasOldValues(next, values.Inputs(next, spec, c.after.values, nil)) {
			directives.Outdated = append(directives.Outdated, latest.ID)
		}
	}
	return pod.WithDirectives(next, directives)
}

func (c *controllers) ClaimWait(desired *corev1.Pod) *pod.Wait {
	if c.owner == nil {
		return nil
	}
	if task := workload.ClaimTaskOfRelease(c.owner, &c.running.Spec, &desired.Spec); task.MayCopy() {
		return &pod.Wait{Reason: pod.ReasonCopyingClaim, Message: "claim " + task.Claim + " is copied before the new image starts"}
	}
	return nil
}
