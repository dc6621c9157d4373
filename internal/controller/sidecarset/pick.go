package sidecarset

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// updateNextPods assigns the latest revision to as many pods as the strategy allows now.
func (d *decider) updateNextPods(matched []RolloutPod) {
	strategy := &d.latest.Set.Spec.UpdateStrategy
	switch {
	case !d.updatesPods(), strategy.Paused:
		return
	case d.PullingImages:
		d.reportPulling()
		return
	case !slices.ContainsFunc(matched, func(p RolloutPod) bool { return !p.Updated }):
		return // the usual case, which needs no hashes
	}

	states := map[types.NamespacedName]*PodState{}
	for i := range d.Pods {
		states[d.Pods[i].key()] = &d.Pods[i]
	}
	// With a post-update gate, the target counts as verified only after the user has opened the gate in one updated pod.
	approved := d.options.PostGate == nil || slices.ContainsFunc(matched, func(p RolloutPod) bool { return p.Updated && p.Available })
	// A stopped pod must start with the revision in force. It gets that revision when another pod has verified it, or at once if no
	// pod is left that could.
	allStopped := !slices.ContainsFunc(matched, func(p RolloutPod) bool { return !states[p.Key].StoppedByUser })
	for i := range matched {
		d.addVerification(&matched[i], states[matched[i].Key])
		matched[i].TargetVerified = (matched[i].TargetVerified || allStopped) && approved
	}
	for _, key := range SelectPodsToUpdate(strategy, matched) {
		if p := states[key]; p.Injection == nil {
			d.injectRunningPod(p)
		} else {
			d.updatePod(p)
		}
	}
}

// addVerification completes a pod's rollout state. It sets whether the pod's revision and its target are verified, whether the
// pod's group may get the target now, and how many pods the pod's workload can spare.
func (d *decider) addVerification(out *RolloutPod, p *PodState) {
	target := d.targetRevision(p)
	group := d.out.Groups.releaseStateFor(p.Pod)
	out.CurrentVerified = p.Injection == nil || d.out.Groups.isVerified(p.Injection.Revision)
	out.TargetVerified = d.out.Groups.isVerified(target)
	if group.HasStopped() || d.out.Groups.progress(&group, d.latest.Name) != revision.Reached {
		out.Updatable = false
	}
	if d.Spare == nil || !out.Updatable || out.Updated {
		return
	}
	if p.Injection == nil || len(ColdUpgradedContainers(d.Revisions, p.Injection.Revision, target)) > 0 {
		if spare, limited := d.Spare(p.Pod); limited {
			out.Workload, out.Spare = GroupOf(p.Pod), spare
		}
	}
}

func (d *decider) injectRunningPod(p *PodState) {
	inj := injection.NewInjection(d.latest.Set, d.targetRevision(p), d.Now)
	inj.IntoRunningPod = true
	message := "Adding the containers of SidecarSet " + d.Name + " to the running pod"
	d.addPodUpdate(p, &inj, plan.Event{Type: corev1.EventTypeNormal, Reason: ReasonInjected, Message: message})
}

// updatePod assigns a pod its target revision. It also clears the record of an earlier rollback, so that the failed revision is
// tried again if the set later returns to it.
func (d *decider) updatePod(p *PodState) {
	step := d.newPodStep(p, true)
	if p.StoppedByUser {
		step.injection.HotUpgrades = nil // there is nothing to hand over, so the slots begin as in a new pod
	}
	step.assignRevision(d.targetRevision(p))
	step.injection.RolledBackRevision = pod.SidecarRevision{}
	step.injection.Cause = ""
	message := fmt.Sprintf("SidecarSet %s updates the pod from revision %s to %s", d.Name, p.Injection.Revision, step.injection.Revision)
	d.addPodUpdate(p, &step.injection, plan.Event{Type: corev1.EventTypeNormal, Reason: ReasonUpdate, Message: message})
}
