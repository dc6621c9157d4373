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

// row shows a pod in the status.
func (d *decider) row(m *Member, key types.NamespacedName, has pod.Injection) {
	r := Row{Key: key, State: StateUpdating, To: SetRevision(has.Revision), Since: has.Updated.Wall, Error: m.Barred}
	if SetRevision(has.Good) != r.To {
		r.From = SetRevision(has.Good)
	}
	updated := d.isUpdated(m, has)
	switch {
	case has.Refused == d.target(m):
		r.State, r.Error = StateRolledBack, "revision "+describe(has.Refused)+" "+cmp.Or(has.Cause, "did not become ready")
	case len(has.ImmutableChanges) > 0:
		r.State, r.Error, r.Since = StateNotUpgradable, strings.Join(has.ImmutableChanges, ", "), has.ImmutableSince.Wall
	case has.Failed || slices.ContainsFunc(slices.Collect(maps.Values(has.Hot)), func(s pod.Slots) bool { return s.Phase == pod.SlotFailed }):
		r.State = StateFailed
	case !updated:
		r.State = StateOld
	case has.Good == has.Revision && !underWay(has):
		r.State = StateUpdated
	}
	r.Error = cmp.Or(r.Error, d.waitsFor(m, has))
	if r.State == StateRolledBack && !m.Ready && !maps.Equal(valuesOf(has.Refused), valuesOf(has.Revision)) {
		r.Error += "; earlier values are not stored, so revert the ConfigMap or Secret"
	}
	for base, s := range has.Hot {
		if r.Slots == nil {
			r.Slots = map[string]string{}
		}
		r.Slots[base] = strings.TrimSuffix(kruise.SlotNames(base)[s.Serving]+" "+string(s.Phase), " ")
	}
	d.out.Rows = append(d.out.Rows, r)
}

// waitsFor returns the first problem of a pod's sidecars, or the slot that drains.
func (d *decider) waitsFor(m *Member, has pod.Injection) string {
	for _, name := range slices.Sorted(maps.Keys(d.names(has))) {
		if p := m.Containers[name].Problem; p != "" {
			return name + ": " + p
		}
	}
	for _, base := range slices.Sorted(maps.Keys(has.Hot)) {
		if s := has.Hot[base]; s.Phase == pod.SlotResetting && !s.Alone || s.Restoring {
			limit := cmp.Or(d.Library.drainSeconds(s), new(pod.GracePeriod(m.Pod)))
			return fmt.Sprintf("%s is draining, for at most %d s", kruise.SlotNames(base)[1-s.Serving], *limit)
		}
	}
	return ""
}

// tellHeld says what the pods wait for that are to be updated.
func (d *decider) tellHeld() {
	for i := range d.out.Rows {
		if r := &d.out.Rows[i]; r.State == StateOld && r.Error == "" {
			r.Error = "the images of revision " + d.latest.Name + " are pulled first"
		}
	}
}
