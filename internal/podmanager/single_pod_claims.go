package podmanager

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// Admission lets one local pod at a time write to a ReadWriteOncePod claim, as a cluster's scheduler does. Admitted pods are never
// checked again, so the writers that an earlier nodelet version has started keep running, also after a reboot.

// SinglePodClaims returns the ReadWriteOncePod claims that a local pod can write to.
func (n *Node) SinglePodClaims(p *corev1.Pod) (claims []*corev1.PersistentVolumeClaim) {
	if n.Claim == nil || pod.FromCluster(p) {
		return nil
	}
	for _, v := range pod.WrittenDurableVolumes(&p.Spec) {
		if v.PersistentVolumeClaim == nil {
			continue
		}
		claim, found := n.Claim(pod.RefKey(p, v.PersistentVolumeClaim.ClaimName))
		if found && slices.Contains(claim.Spec.AccessModes, corev1.ReadWriteOncePod) {
			claims = append(claims, claim)
		}
	}
	return claims
}

// writerWait returns a wait for another pod that writes to a ReadWriteOncePod claim of p, or nil. rival returns the version of
// another pod that competes with p, or nil.
func (q *queue) writerWait(p *corev1.Pod, rival func(*Entry) *corev1.Pod) *pod.Wait {
	isCommand := p.Annotations[pod.CommandOfAnnotation] != ""
	for _, claim := range q.node.SinglePodClaims(p) {
		if q.sharesClaim(p, claim) {
			continue
		}
		for _, key := range SortedKeys(q.pods.Entries) {
			other := rival(q.pods.Entries[key])
			if other == nil || key == pod.ScopedKey(p) || !q.writesTo(other, claim) {
				continue
			}
			if isCommand || !q.sharesClaim(other, claim) {
				return &pod.Wait{
					Reason:  pod.ReasonClaimInUse,
					Message: fmt.Sprintf("claim %s is ReadWriteOncePod, and pod %s must stop first", claim.Name, key.Name),
					Cause:   pod.Cause{Awaited: pod.Awaited{Kind: objects.Claim, Name: pod.KeyOf(claim).String()}},
				}
			}
		}
	}
	return nil
}

func (q *queue) writesTo(p *corev1.Pod, claim *corev1.PersistentVolumeClaim) bool {
	isSame := func(c *corev1.PersistentVolumeClaim) bool { return pod.KeyOf(c) == pod.KeyOf(claim) }
	return slices.ContainsFunc(q.node.SinglePodClaims(p), isSame)
}

// claimHolder returns the version of a pod that holds its claims, or nil. A replacement inherits the claims of its predecessor, or
// a waiting pod would take them in the middle of a release.
func (e *Entry) claimHolder() *corev1.Pod {
	switch {
	case e.Active != nil && e.Active.holdsResources():
		return e.Active.Pod
	case e.reserved != nil:
		return e.Desired
	}
	return nil
}

// sharesClaim reports whether a pod neither waits for the other writers of a claim nor delays them, except for one-off commands. That
// is a hook or a CronJob whose manifests are reported as unsafe. A hook and the old pod would otherwise wait for each other, and a
// nightly backup would never run.
func (q *queue) sharesClaim(p *corev1.Pod, claim *corev1.PersistentVolumeClaim) bool {
	switch owner := q.sources.ownerOf(p); {
	case owner != nil && apis.IsUpgradeHook(owner.GetAnnotations()):
		return true // apply refuses such a hook beside another user, but a source reports no problem for it
	case (owner == nil || !apis.IsHook(owner.GetAnnotations())) && objects.OwnerOf(p).Kind != "CronJob":
		return false
	}
	set, synced := q.sources.Latest(pod.Source(p)) // the problems of a source that is unreachable after a reboot are unknown
	return !synced || slices.ContainsFunc(set.Problems, func(problem objects.Problem) bool {
		return problem.Reason == objects.ReasonUnsafe && (problem.Origin == pod.Origin(p) || problem.Origin == pod.Origin(claim))
	})
}

// checkWriters postpones a replacement that would wait for the claim of another pod (INV-38). A pod that is about to give up the
// claim does not count, so that two pods can exchange their claims.
func (p *updatePlanner) checkWriters(e *Entry, update *updatePlan) *rejection {
	if !update.replaces() {
		return nil
	}
	recreates := apps.UsesRecreateStrategy(p.sources.ownerOf(e.Desired))
	wait := p.queue.writerWait(update.next, func(other *Entry) *corev1.Pod {
		stopsToo := recreates && other.Owner() == e.Owner()
		keepsClaim := other.Desired != nil && pod.ShareDurableVolume(other.Desired, update.next)
		if stopsToo || !keepsClaim || other.Active == nil || !other.Active.holdsResources() {
			return nil
		}
		return other.Active.Pod
	})
	if wait == nil {
		return nil
	}
	return newRejection(wait.Reason, wait.Message).withCause(wait.Cause)
}
