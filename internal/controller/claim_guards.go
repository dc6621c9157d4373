package controller

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// A restore may displace only what the unready release has written (INV-47). So while the state file says that a copy may be
// restored, the release's pod is not reported ready, and no other pod that can write to the claim is admitted. Either event first
// ends the copy, and takes place once that end is saved.

// ClaimWait returns why a workload's own pod cannot start yet, or nil. It implements [podmanager.Controllers].
func (w *workloads) ClaimWait(desired *corev1.Pod) *pod.Wait {
	if !pod.FromWorkload(desired) {
		return nil
	}
	owner, _ := apps.OwnerOf(desired)
	c, task := w.copyOf(owner), w.dueTask(owner).Kind
	switch watch := w.copies[owner]; {
	case task == claims.Check:
		return &pod.Wait{Reason: pod.ReasonCheckingClaim, Message: "its claim is checked for data before the new image starts"}
	case task == claims.Copy, c.Stage == revision.Copying:
		return &pod.Wait{Reason: pod.ReasonCopyingClaim, Message: "its claim is copied before the new image starts"}
	case task == claims.Restore, c.Stage == revision.Restoring:
		return &pod.Wait{Reason: pod.ReasonRestoringClaim, Message: "claim " + c.Claim + " is restored before another image starts"}
	case watch == nil || sameStage(c, &watch.saved):
		return nil
	case watch.saved.MayBeRestored():
		return awaitSave(pod.ReasonRestoringClaim, watch.saved.Claim)
	case watch.saved.Stage == revision.Copying: // a restarted agent would copy again, and so copy what the release has written
		return awaitSave(pod.ReasonCopyingClaim, watch.saved.Claim)
	case w.stored.hasUnsaved() && !w.stored.failed: // after a failed save, the worker's own flush decides
		return awaitSave(pod.ReasonCopyingClaim, watch.saved.Claim)
	}
	return nil
}

func awaitSave(reason, claim string) *pod.Wait {
	return &pod.Wait{Reason: reason, Message: "waiting for the state file to record what has become of the copy of claim " + claim}
}

// dueTask returns the task that must end before the desired pod of a workload starts. It is zero if there is none.
func (w *workloads) dueTask(key apps.Key) workload.ClaimTask {
	if p := w.plans[key]; p != nil {
		return p.ClaimTask
	}
	return workload.ClaimTask{}
}

// WaitBeforeCopy returns a wait for a Job that would prevent the copy for a workload's pod, or nil. It implements
// [podmanager.Controllers].
func (w *workloads) WaitBeforeCopy(desired *corev1.Pod) *pod.Wait {
	owner := objects.OwnerOf(desired)
	due := w.dueTask(owner)
	if !pod.FromWorkload(desired) || !due.MayCopy() {
		return nil
	}
	for _, i := range w.claimUsers(owner, due.Claim) {
		if job := objects.OwnerOf(i.Desired); mayRun(i) && apps.RunsToCompletion(job.Kind) {
			return &pod.Wait{
				Reason:  pod.ReasonClaimInUse,
				Message: "claim " + due.Claim + " cannot be copied until pod " + i.Key.Name + " of " + job.String() + " has ended",
				Cause:   pod.Cause{Awaited: pod.Awaited{Kind: job.Kind, Name: job.NamespacedName.String()}},
			}
		}
	}
	return nil
}

// RequestClaims returns why a pod cannot mount the claims of other workloads yet, or nil. It abandons the copy of each claim that
// the pod can write to. It implements [podmanager.Controllers].
func (w *workloads) RequestClaims(p *corev1.Pod) (why *pod.Wait) {
	for _, key := range w.watchedKeys() {
		if pod.FromCluster(p) || key.Namespace != p.Namespace || key == objects.OwnerOf(p) {
			continue
		}
		if wait := w.requestClaimOf(key, p); wait != nil {
			why = wait
		}
	}
	return why
}

func (w *workloads) requestClaimOf(key apps.Key, p *corev1.Pod) *pod.Wait {
	c, saved, task := w.copyOf(key), &w.copies[key].saved, w.taskUnderWay(key)
	awaitsTask := task.Kind != "" && pod.MountsClaim(&p.Spec, task.Claim)
	switch {
	case awaitsTask && task.Kind == claims.Check:
		return &pod.Wait{Reason: pod.ReasonCheckingClaim, Message: "claim " + task.Claim + " is being checked for " + key.String()}
	case awaitsTask && task.Kind == claims.Copy:
		return &pod.Wait{Reason: pod.ReasonCopyingClaim, Message: "claim " + task.Claim + " is being copied for " + key.String()}
	case awaitsTask:
		return &pod.Wait{Reason: pod.ReasonRestoringClaim, Message: "claim " + task.Claim + " is being restored for " + key.String()}
	case c.Stage == revision.Restorable && canWrite(p, c.Claim):
		w.setReleaseState(key, w.releaseState(key).AbandonCopy(otherWriter(p)))
		w.changes.schedule(stepRollOut) // the plan of this event is over, so the next Tick saves
		return awaitSave(pod.ReasonCopyingClaim, c.Claim)
	case saved.IsActive() && canWrite(p, saved.Claim): // in the stage Copying, a restarted agent would copy while the pod writes
		return awaitSave(pod.ReasonCopyingClaim, saved.Claim)
	}
	return nil
}

// taskUnderWay returns the task of a workload that has begun, or for which the workload's pod is stopping. Such a task comes before
// other pods. Otherwise a Job could prevent the copy, or leave the earlier image with the migrated data.
func (w *workloads) taskUnderWay(key apps.Key) workload.ClaimTask {
	switch c := w.copyOf(key); {
	case c.IsBusy():
		return workload.ClaimTask{Kind: w.releaseState(key).ClaimTask(key.Namespace).Kind, Claim: c.Claim}
	case len(w.podsOf(key)) > 0, w.isStoppedByUser(key): // a stopped workload's task waits for nodelet start
		return workload.ClaimTask{}
	}
	return w.dueTask(key)
}

func canWrite(p *corev1.Pod, claim string) bool { return len(pod.ImagesWritingTo(&p.Spec, claim)) > 0 }

func otherWriter(p *corev1.Pod) string { return "pod " + p.Name + " may have written to the claim" }

// copiedClaim returns the value of [pod.Directives.CopiedClaim] for a pod.
func (w *workloads) copiedClaim(desired *corev1.Pod) string {
	if len(w.copies) == 0 || !pod.FromWorkload(desired) {
		return ""
	}
	owner, _ := apps.OwnerOf(desired)
	if c := w.copyOf(owner); c.MayBeRestored() {
		return c.Claim
	}
	if watch := w.copies[owner]; watch != nil && watch.saved.MayBeRestored() {
		return watch.saved.Claim
	}
	return ""
}

// whyCopyIsAbandoned returns why somebody may rely on the present data of a workload's claim, or "".
func (w *workloads) whyCopyIsAbandoned(key apps.Key) string {
	c := w.copyOf(key)
	switch {
	case c.Stage != revision.Copying && c.Stage != revision.Restorable:
		return ""
	case !w.states[key].ManifestRemovedAt.IsZero():
		return "the workload was removed"
	case w.isStoppedByUser(key): // which is how users make room for a repair
		return "the pod was stopped"
	case c.Stage == revision.Copying:
		return ""
	}
	for _, i := range w.claimUsers(key, c.Claim) {
		if why := whyPodEndsCopy(i, objects.OwnerOf(i.Desired) == key, c); why != "" {
			return why
		}
	}
	return ""
}

// whyPodEndsCopy returns why somebody may rely on what a pod has written to a copied claim, or "". isOwn means that the pod belongs to
// the workload that has the copy.
func whyPodEndsCopy(i *podmanager.Instance, isOwn bool, c *revision.ClaimCopy) string {
	switch ready := readyContainer(i, c.Claim); {
	case isOwn && ready != "":
		return "container " + ready + " has been ready with the release"
	case isOwn && i.IsReady(): // the pod lacks the manifest's probe, as in a paused Deployment
		return "the release has been ready"
	// Admission prevents these two cases, but not a sidecar that is injected into a running pod, or a state file from a backup.
	case isOwn && mayRun(i) && c.Suits(pod.ImagesWritingTo(&i.Desired.Spec, c.Claim)):
		return "the earlier image has run on the claim since"
	case !isOwn && mayRun(i) && canWrite(i.Pod, c.Claim):
		return otherWriter(i.Pod)
	}
	return ""
}

func (w *workloads) isStoppedByUser(owner apps.Key) bool {
	for key := range w.pods.ByOwner[owner] {
		if why := w.manager.SuspensionOf(w.pods.Entries[key].LastDesired()); why != nil && why.Reason == podmanager.ReasonStopped {
			return true
		}
	}
	return false
}

// readyContainer names a container that mounts a claim and has passed its readiness probe, or returns "". The pod's pin keeps
// that result out of the status.
func readyContainer(i *podmanager.Instance, claim string) string {
	for c := range pod.Containers(&i.Pod.Spec) {
		if pod.ServesClaim(&i.Pod.Spec, c, claim) && i.Report.Record.Container(c.Name).Probed.WithEarlyPasses().Readiness == pod.Passed {
			return c.Name
		}
	}
	return ""
}

// mayRun reports whether a pod runs, or will run again. That includes a suspended pod, which resumes without admission.
func mayRun(i *podmanager.Instance) bool { return !i.Deleting && !i.Terminated() }

// claimUsers returns all instances of a workload's pods, and the other pods that mount a claim, sorted by name.
func (w *workloads) claimUsers(owner apps.Key, claim string) (users []*podmanager.Instance) {
	ref := objects.Ref{Kind: objects.Claim, Namespace: owner.Namespace, Name: claim}
	for _, key := range podmanager.SortedKeys(w.pods.ByOwner[owner].Union(w.pods.ByReferencedObject[ref])) {
		e := w.pods.Entries[key]
		for _, i := range append([]*podmanager.Instance{e.Active}, e.Terminating...) {
			if i != nil && !key.Cluster && (e.Owner() == owner || pod.MountsClaim(&i.Pod.Spec, claim)) {
				users = append(users, i)
			}
		}
	}
	return users
}

// otherWriterOfRelease returns a function for [workload.Input.OtherWriter]. A hook or a Job of the release may have migrated the data
// before the workload's pod gets the release.
func (w *workloads) otherWriterOfRelease(p *workloadPlan) func(claim string, newImages []string) string {
	return func(claim string, newImages []string) string {
		if c := w.charts[p.origin()]; c != nil {
			for _, h := range c.hooks {
				runs := h.plan != p && h.AtUpgrade() && !apps.IsSkippedHook(h.plan.object)
				if runs && h.plan.key.Namespace == p.key.Namespace && canWrite(h.plan.templatePod(), claim) {
					return "the Helm hook " + h.plan.key.String() + " can write to the claim"
				}
			}
		}
		isNew := func(entry string) bool { _, image := pod.SplitImage(entry); return slices.Contains(newImages, image) }
		for _, i := range w.claimUsers(p.key, claim) {
			if i.Terminated() && objects.OwnerOf(i.Desired) != p.key && slices.ContainsFunc(pod.ImagesWritingTo(&i.Pod.Spec, claim), isNew) {
				return "pod " + i.Key.Name + " has already run the new image on the claim"
			}
		}
		return ""
	}
}
