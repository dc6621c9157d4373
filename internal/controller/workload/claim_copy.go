package workload

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// This file connects the reconciler to the copy of a claim; package revision has the rules.

// annotatedClaim returns the claim that the workload's annotation names, or "" if there is none or the workload has no pod.
func (r *reconciler) annotatedClaim() string {
	volume, _ := apps.RollbackVolume(r.in.Workload) // the source has warned of an error
	if volume == "" || len(r.regular) == 0 {
		return ""
	}
	return apps.ClaimOfVolume(r.specOf(r.declared), volume)
}

// specOf returns the spec of the workload's only pod in a revision.
func (r *reconciler) specOf(v version) *corev1.PodSpec { return &v.pod(r.firstOrdinal).Spec }

// abandonUnwantedCopy ends a copy that the manifest no longer asks for. A revert may go back to a manifest from before the
// annotation, and still gets the data that suits its images.
func (r *reconciler) abandonUnwantedCopy() {
	history := &r.rollout.History
	switch c := &history.Copy; {
	case !c.IsActive():
	case len(r.regular) != 1: // while there is no pod, the user may repair the data
		*history = history.AbandonCopy("the workload was scaled")
	case r.annotatedClaim() != c.Claim && !c.Suits(pod.ImagesWritingTo(r.specOf(r.declared), c.Claim)):
		*history = history.AbandonCopy("the annotation " + apps.RollbackVolumeAnnotation + " no longer applies to it")
	}
}

// prepareClaim decides whether the claim must be copied or restored before the desired pod starts.
func (r *reconciler) prepareClaim() {
	history := &r.rollout.History
	if len(r.regular) != 1 || len(history.Good) == 0 {
		return
	}
	rep := r.regular[0]
	// The pod was about to go back together with its data. Without the data, it must get the release again.
	if history.Copy.Stage != "" && history.KeepsFailedPods() && len(history.Migrated) > 0 && !rep.Admitted {
		rep.assign(r.declared.pod(rep.ordinal), r.declared.id)
	}
	claim := history.Copy.Claim
	if !history.Copy.IsActive() {
		if claim = r.annotatedClaim(); claim == "" || !pod.MountsClaim(r.specOf(r.good), claim) {
			return
		}
	}
	existing := r.in.OwnedPods[rep.Pod.Name]
	next := revision.NextPod{
		Claim: claim, Writers: pod.ImagesWritingTo(&rep.Pod.Spec, claim),
		Containers: rep.Containers, CanStart: !existing.Admitted && !existing.Stopping && !existing.Stopped,
	}
	for c := range pod.Containers(&r.good.spec.Spec) {
		next.GoodImages = append(next.GoodImages, c.Image)
	}
	if newImages := next.NewImages(); len(newImages) > 0 {
		next.Obstacle = r.in.CopyObstacle(claim, newImages)
	}
	*history, r.out.ClaimTask = history.PrepareClaim(next, r.in.Now.Wall)
}
