package sidecarset

import (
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
	if has.Good != has.Revision {
		r.From = SetRevision(has.Good)
	}
	updated := d.isUpdated(m, has)
	switch {
	case has.Refused == d.target(m):
		r.State, r.Error = StateRolledBack, "revision "+describe(has.Refused)+" did not become ready"
	case has.Failed || slices.ContainsFunc(slices.Collect(maps.Values(has.Hot)), func(s pod.Slots) bool { return s.Phase == pod.SlotFailed }):
		r.State = StateFailed
	case len(has.ImmutableChanges) > 0:
		r.State, r.Error, r.Since = StateNotUpgradable, strings.Join(has.ImmutableChanges, ", "), has.ImmutableSince.Wall
	case !updated:
		r.State = StateOld
	case has.Good == has.Revision && !underWay(has):
		r.State = StateUpdated
	}
	for _, name := range slices.Sorted(maps.Keys(d.names(has))) {
		if p := m.Containers[name].Problem; p != "" && r.Error == "" {
			r.Error = name + ": " + p
		}
	}
	for base, s := range has.Hot {
		if r.Slots == nil {
			r.Slots = map[string]string{}
		}
		r.Slots[base] = strings.TrimSuffix(kruise.SlotNames(base)[s.Serving]+" "+string(s.Phase), " ")
	}
	d.out.Rows = append(d.out.Rows, r)
}

// tellHeld says what the pods wait for that are to be updated.
func (d *decider) tellHeld() {
	for i := range d.out.Rows {
		if r := &d.out.Rows[i]; r.State == StateOld && r.Error == "" {
			r.Error = "the images of revision " + d.latest.Name + " are pulled first"
		}
	}
}
