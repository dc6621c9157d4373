package controller

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/pod"
)

// hotUpgradeVersions issues unique SIDECARSET_VERSION values for hot-upgrade containers. Each value is stored before it is used.
type hotUpgradeVersions struct {
	requested int64 // a rollout step waits for this value to be stored
	reserved  int64 // the highest value in the state file
	used      int64 // the highest value that a container has been given
}

// next returns an unused number. Deriving it from the clock keeps it unique if the state file is lost.
func (v *hotUpgradeVersions) next(now pod.Timestamp) int64 {
	if v.reserved > v.used {
		return v.reserved
	}
	return max(v.used+1, now.Wall.Unix())
}

// use marks a number as used if it is stored. Otherwise it requests a save, and returns false.
func (v *hotUpgradeVersions) use(version int64) bool {
	if version > v.reserved {
		v.requested = version
		return false
	}
	v.used = version
	return true
}

func (v *hotUpgradeVersions) isUnsaved() bool { return v.requested > v.reserved }

// recover loads the stored sets and revisions, which the stored pods refer to.
func (s *sidecars) recover(from SavedSidecarSets) error {
	s.recovered = from.Desired
	s.hotUpgradeVersions = hotUpgradeVersions{used: from.HotUpgradeVersion, reserved: from.HotUpgradeVersion}
	var failed []error
	histories := map[string]sidecarset.History{}
	for _, name := range slices.Sorted(maps.Keys(from.Revisions)) {
		var r sidecarset.Revision
		if err := json.Unmarshal(from.Revisions[name], &r); err != nil || r.Set == nil {
			failed = append(failed, fmt.Errorf("cannot read revision %s of a SidecarSet: %w", name, cmp.Or(err, errors.New("it has no spec"))))
			continue
		}
		s.stored.load(name, from.Revisions[name])
		histories[r.Set.Name] = append(histories[r.Set.Name], r)
	}
	for _, h := range histories {
		sidecarset.SortHistory(h)
	}
	s.editHistories(func(state *historyState) { state.histories = histories })
	// A declared set may have been rejected. Only the sets that have a revision were active before the restart.
	for _, set := range s.recovered {
		if latest, ok := s.histories[set.Name].Latest(); ok && s.find(set.Name) == nil {
			s.active = append(s.active, latest.Set)
		}
	}
	return errors.Join(failed...)
}

// editHistories modifies the histories, and updates the index of revisions. Pods can then refer to the new revisions, and the
// next save stores those revisions.
func (s *sidecars) editHistories(modify func(*historyState)) {
	state := &s.historyState
	modify(state)
	state.revisions = sidecarset.IndexRevisions(state.histories)
	encoded := map[string][]byte{}
	for _, h := range s.histories {
		for i := range h {
			encoded[h[i].Name] = encodeState(h[i].Name, h[i])
		}
	}
	s.stored.replaceAll(encoded)
	s.changes.schedule(stepPlanAllSidecarSets | stepDirectAllSidecars) // the rollout waits for the save
}

func (s *sidecars) hasUnsaved() bool {
	return s.stored.hasUnsaved() || s.hotUpgradeVersions.isUnsaved()
}

// save returns the unsaved changes, or nil if there is nothing to save now.
//
// After a failed save, SidecarSets inject nothing and update nothing, because a pod must never start a revision that a restarted
// agent would not find. Workloads differ in this: they continue after a failed save. Only the periodic check retries the save.
// Running pods are still adopted in the meantime, because adoption starts no container.
func (s *sidecars) save() *SaveSidecarSets {
	retryDue := s.changes.take(stepRetrySidecarSave)
	awaitsRetry := s.stored.failed && !retryDue
	if awaitsRetry || s.stored.isSaving() {
		return nil
	}
	if !s.hasUnsaved() {
		s.stored.skipSave()
		return nil
	}
	save := &SaveSidecarSets{}
	save.Put, save.Drop = s.stored.beginSave()
	if s.hotUpgradeVersions.isUnsaved() {
		save.HotUpgradeVersion = s.hotUpgradeVersions.requested
	}
	return save
}

// finishSave records the result of save.
func (s *sidecars) finishSave(err error) {
	s.stored.finishSave(err)
	s.manager.RequestAdmission() // after a failure, pods without sidecars can still start
	if err != nil {
		return
	}
	s.hotUpgradeVersions.reserved = max(s.hotUpgradeVersions.reserved, s.hotUpgradeVersions.requested)
	s.changes.schedule(stepRollOut)
}
