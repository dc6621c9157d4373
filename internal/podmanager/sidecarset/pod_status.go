package sidecarset

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// addPodStatus adds a pod to the set's status.
func (d *decider) addPodStatus(m *PodState, key types.NamespacedName, inj pod.Injection) {
	r := PodUpdateStatus{Key: key, State: StateUpdating, To: WithoutConfigHashes(inj.Revision), Since: inj.Updated.Wall, Error: m.BlockReason}
	if WithoutConfigHashes(inj.LastReadyRevision) != r.To {
		r.From = WithoutConfigHashes(inj.LastReadyRevision)
	}
	updated := d.isUpdated(m, inj)
	switch {
	case inj.RolledBackRevision == d.targetRevision(m):
		r.State, r.Error = StateRolledBack, "revision "+formatRevision(inj.RolledBackRevision)+" "+cmp.Or(inj.Cause, "did not become ready")
	case len(inj.ImmutableChanges) > 0:
		r.State, r.Error, r.Since = StateNotUpgradable, strings.Join(inj.ImmutableChanges, ", "), inj.ImmutableSince.Wall
	case inj.Failed ||
		slices.ContainsFunc(slices.Collect(maps.Values(inj.HotUpgrades)), func(s pod.Slots) bool { return s.Phase == pod.SlotFailed }):
		r.State = StateFailed
	case !updated:
		r.State = StateOld
	case inj.LastReadyRevision == inj.Revision && !hotUpgrading(inj):
		r.State = StateUpdated
	}
	r.Error = cmp.Or(r.Error, d.waitMessage(m, inj))
	if r.State == StateRolledBack && !m.Ready && !maps.Equal(configHashesOf(inj.RolledBackRevision), configHashesOf(inj.Revision)) {
		r.Error += "; earlier values are not stored, so revert the ConfigMap or Secret"
	}
	for sidecarName, s := range inj.HotUpgrades {
		if r.Slots == nil {
			r.Slots = map[string]string{}
		}
		r.Slots[sidecarName] = strings.TrimSuffix(kruise.SlotNames(sidecarName)[s.Serving]+" "+string(s.Phase), " ")
	}
	d.out.PodStatuses = append(d.out.PodStatuses, r)
}

// waitMessage returns the first problem of a pod's sidecars, or the hot-upgrade container that drains.
func (d *decider) waitMessage(m *PodState, inj pod.Injection) string {
	for _, name := range slices.Sorted(maps.Keys(d.containerNames(inj))) {
		if p := m.Containers[name].Problem; p != "" {
			return name + ": " + p
		}
	}
	for _, sidecarName := range slices.Sorted(maps.Keys(inj.HotUpgrades)) {
		if s := inj.HotUpgrades[sidecarName]; s.Phase == pod.SlotResetting && !s.ProbedAfterReset || s.Restoring {
			limit := cmp.Or(d.Revisions.drainSeconds(s), new(pod.GracePeriod(m.Pod)))
			return fmt.Sprintf("%s is draining, for at most %d s", kruise.SlotNames(sidecarName)[1-s.Serving], *limit)
		}
	}
	return ""
}

// reportPulling marks the outdated pods as waiting for images.
func (d *decider) reportPulling() {
	for i := range d.out.PodStatuses {
		if r := &d.out.PodStatuses[i]; r.State == StateOld && r.Error == "" {
			r.Error = "pulling the images of revision " + d.latest.Name
		}
	}
}
