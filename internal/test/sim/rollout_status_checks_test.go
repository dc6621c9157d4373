package sim

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/pod"
)

// onStatus checks the published state of each pod of each SidecarSet.
func (r *rollouts) onStatus(views []controller.SidecarSetView) {
	if r == nil {
		return
	}
	for _, view := range views {
		r.hasRetry[view.Set.Name] = hasRetry(view)
	}
	if r.w.disk.check() != nil || !r.agentHasManifests(r.w.now) {
		return // the stored pods or the agent's manifests are outdated
	}
	for _, view := range views {
		for _, status := range view.Pods {
			if k := r.w.agent.activeWorker(status.Key); k != nil && !r.pods[k.uid].stateUnknown() {
				r.checkPodStatus(r.pods[k.uid], r.delivered[view.Set.Name], status)
			}
		}
	}
}

// hasRetry reports whether the newest version of a SidecarSet is being retried in a group of pods, or has a retry left there.
func hasRetry(view controller.SidecarSetView) bool {
	const maxRetries = 2
	latest, _ := view.Revisions.Latest()
	for _, h := range latest.Groups {
		if h.State == revision.Retry || h.State == revision.Restored && h.Release.Retries < maxRetries {
			return true
		}
	}
	return false
}

func (r *rollouts) checkPodStatus(p *rolloutPod, s *desiredSet, status sidecarset.PodUpdateStatus) {
	current := p.history(s.name).current
	if current == nil || status.State == sidecarset.StateRolledBack {
		return
	}
	notUpgradable := status.State == sidecarset.StateNotUpgradable
	wantNotUpgradable := s.strategy.Type != kruise.NotUpdate && s.changesImmutableFields(current)
	_, isRolledBack := r.postponed[s.name]
	cannotGoBack := notUpgradable && isRolledBack && r.goodMayHaveOtherFields(current)
	if notUpgradable != wantNotUpgradable && !cannotGoBack {
		r.w.violate("SidecarSets", "%s is reported as %s (%s); it has %s, and the newest version is %s", p.uid, status.State, status.Error, current, s)
	}
	if notUpgradable && (status.Since.IsZero() || status.Error == "") {
		r.w.violate("SidecarSets", "%s is reported as %s without a time or a reason: %+v", p.uid, status.State, status)
	}
	if status.State != sidecarset.StateUpdated {
		return
	}
	if newest, _ := s.appliedTo(p.storedPod); !newest || r.hotUpgrading(p.storedPod, s) {
		r.w.violate("SidecarSets", "%s is reported as updated to %s, but has %s", p.uid, s, describePod(p.storedPod))
	}
}

// checkFinalStatus checks the published state of a pod that is done with the newest version of a SidecarSet.
func (r *rollouts) checkFinalStatus(p *rolloutPod, s *desiredSet, want string) {
	statuses := r.w.agent.sidecarSetStatus(s.name).Pods
	i := slices.IndexFunc(statuses, func(status sidecarset.PodUpdateStatus) bool { return status.Key == pod.KeyOf(p.storedPod) })
	if i < 0 {
		r.w.violate("SidecarSets", "the status of SidecarSet %s omits %s", s.name, p.uid)
	}
	if statuses[i].State != want {
		r.w.violate("SidecarSets", "SidecarSet %s reports %s as %+v, want %s", s.name, p.uid, statuses[i], want)
	}
}
