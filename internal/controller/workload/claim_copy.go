package workload

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/controller/repair"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// This file connects the reconciler to the copy of a claim; package revision has the rules.

// ClaimTask is the check, the copy or the restore of a claim.
type ClaimTask struct {
	Kind  claims.TaskKind
	Claim string
	// CanBegin means that the pod's predecessor has stopped, and that only the task keeps the pod from starting.
	CanBegin bool
}

// MayCopy reports whether the task is a copy, or a check that may lead to a copy.
func (t ClaimTask) MayCopy() bool { return t.Kind == claims.Check || t.Kind == claims.Copy }

// ClaimTaskOfRelease returns the task that precedes the pod next, if the workload's pod runs the good revision and the claim has no
// copy yet. It is zero if there is none.
func ClaimTaskOfRelease(o apps.Object, good, next *corev1.PodSpec) ClaimTask {
	volume, _ := apps.RollbackVolume(o) // an annotation with an error has no effect
	claim := apps.ClaimOfVolume(next, volume)
	if claim == "" {
		return ClaimTask{}
	}
	_, kind := new(revision.ReleaseState).PrepareClaim(revision.NextPod{
		Writers:    revision.ClaimWriters{Claim: claim, Images: pod.ImagesWritingTo(next, claim)},
		GoodImages: allImages(good), GoodUsesClaim: pod.MountsClaim(good, claim),
	}, time.Time{})
	if kind == "" {
		return ClaimTask{}
	}
	return ClaimTask{Kind: kind, Claim: claim}
}

// annotatedClaim returns the claim that the workload's annotation names, or "" if there is none or the workload has no pod.
func (r *reconciler) annotatedClaim() string {
	volume, _ := apps.RollbackVolume(r.in.Workload) // the source has warned of an error
	if volume == "" || len(r.regular) == 0 {
		return ""
	}
	return apps.ClaimOfVolume(r.specOf(r.declared), volume)
}

// couldCopyClaim returns [revision.Manifest.CouldCopyClaim]. The annotation would do harm if other data had to go back with the claim.
func couldCopyClaim(o apps.Object) bool {
	annotated, _ := apps.RollbackVolume(o) // an annotation with an error has no effect
	if !apps.SupportsRollbackVolume(apps.KindOf(o)) || annotated != "" || strategyOf(o, nil).replicas != 1 {
		return false
	}
	volumes := pod.WrittenDurableVolumes(&DeclaredPod(o, 0).Spec)
	return len(volumes) == 1 && volumes[0].PersistentVolumeClaim != nil
}

// specOf returns the spec of the workload's first pod in a revision.
func (r *reconciler) specOf(v version) *corev1.PodSpec { return &v.pod(r.firstOrdinal).Spec }

// abandonUnwantedCopy ends a copy that the manifest no longer asks for. A revert may go back to a manifest from before the
// annotation, and still gets the data that suits its images.
func (r *reconciler) abandonUnwantedCopy() {
	releaseState := &r.rollout.ReleaseState
	switch c := &releaseState.Copy; {
	case !c.IsActive():
	case len(r.regular) != 1: // while there is no pod, the user may repair the data
		*releaseState = releaseState.AbandonCopy("the workload was scaled")
	case r.annotatedClaim() != c.Claim && !c.Suits(pod.ImagesWritingTo(r.specOf(r.declared), c.Claim)):
		*releaseState = releaseState.AbandonCopy("the annotation " + pod.RollbackVolumeAnnotation + " no longer applies to it")
	}
}

// prepareClaim decides whether the claim must be copied or restored before the desired pod starts.
func (r *reconciler) prepareClaim() {
	releaseState := &r.rollout.ReleaseState
	if spare, found := releaseState.SpareCopy(); found && spare.Suits(pod.ImagesWritingTo(r.specOf(r.declared), spare.Claim)) {
		*releaseState = releaseState.ProtectSpareCopy() // the user returns to its images, and may want its data
	}
	if len(r.regular) != 1 {
		return
	}
	rep := r.regular[0]
	// The pod was about to go back together with its data. Without the data, it must get the release again.
	if releaseState.Copy.Stage != "" && releaseState.KeepsFailedPods() && len(releaseState.Migrated) > 0 && !rep.Admitted {
		rep.assign(r.declared.pod(rep.ordinal), r.declared.id)
	}
	claim := releaseState.Copy.Claim
	if !releaseState.Copy.IsActive() {
		if claim = r.annotatedClaim(); claim == "" {
			return
		}
	}
	next := r.nextPod(rep, claim)
	var task claims.TaskKind
	if *releaseState, task = releaseState.PrepareClaim(next, r.in.Now.Wall); task != "" {
		r.out.ClaimTask = ClaimTask{Kind: task, Claim: claim, CanBegin: next.CanStart}
	}
}

// nextPod describes the desired pod of a replica to package revision.
func (r *reconciler) nextPod(rep *replica, claim string) revision.NextPod {
	existing, writers := r.in.OwnedPods[rep.Pod.Name], pod.ImagesWritingTo(&rep.Pod.Spec, claim)
	next := revision.NextPod{
		Writers: revision.ClaimWriters{Claim: claim, Images: writers}, Content: r.in.ClaimContent, OnFailure: r.onFailure(),
		Containers: rep.Containers, HasStarted: r.hasStarted(rep, writers),
		// Until the runtime is listed, a pod that seems to be missing may be running.
		CanStart: r.in.RuntimeListed && !existing.holdsBackSuccessor(),
	}
	if len(r.rollout.ReleaseState.Good) > 0 {
		good := r.specOf(r.good)
		next.GoodUsesClaim, next.IsRepair = pod.MountsClaim(good, claim), repair.Between(good, &rep.Pod.Spec).Exists()
		next.GoodImages = allImages(good)
	}
	if newImages := next.NewImages(); len(newImages) > 0 {
		next.OtherWriter = r.in.OtherWriter(claim, newImages)
	}
	return next
}

func allImages(spec *corev1.PodSpec) (images []string) {
	for c := range pod.Containers(spec) {
		images = append(images, pod.ImagesOf(spec, c)...)
	}
	return images
}

// holdsBackSuccessor reports whether a pod runs, is stopping, or is suspended.
func (p *OwnedPod) holdsBackSuccessor() bool { return p.Admitted || p.Stopping || p.Stopped }

// hasStarted reports whether the present pod of a replica writes with all the given images, or is an orphan that will be adopted.
func (r *reconciler) hasStarted(rep *replica, writers []string) bool {
	if _, runsAsOrphan := r.in.RunsAsOrphan(rep.Pod); runsAsOrphan {
		return true
	}
	return !slices.ContainsFunc(writers, func(image string) bool {
		return !slices.ContainsFunc(rep.Containers, func(c revision.Container) bool { return c.HasData && slices.Contains(c.Images, image) })
	})
}
