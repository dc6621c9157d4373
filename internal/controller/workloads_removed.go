package controller

import (
	"cmp"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
)

// The state of a workload is kept for a while after its manifest has disappeared, because the manifest may come back. For
// example, a deployment tool may remove the old files before it copies the new files. A finished Job must then not run again over
// live data, and a workload of any other kind must still have its good revision.
const (
	rememberJobsFor      = 7 * 24 * time.Hour
	rememberRevisionsFor = time.Hour
	// rememberedMax limits the number of remembered Jobs and, separately, the number of other remembered workloads. The workloads
	// whose manifests have been absent longest are forgotten first.
	rememberedMax = 1000
)

// retention returns how long the state of a workload outlasts its manifest.
func retention(key apps.Key, state *workload.State) time.Duration {
	switch {
	case state.Command != nil:
		return 0
	case key.Kind == "Job" && state.Runs[key.Name].Result != nil:
		return rememberJobsFor
	case len(state.Rollout.ReleaseState.Good) > 0:
		return rememberRevisionsFor
	}
	return 0
}

// forgetUndeclared drops the states of workloads that no source declares, once their retention has passed.
func (w *workloads) forgetUndeclared(now pod.Timestamp) {
	if len(w.states) == len(w.plans) {
		return // every declared workload has a state, so there are no others
	}
	remembered := map[time.Duration][]apps.Key{}
	for key := range w.states {
		if w.plans[key] != nil {
			continue
		}
		before := w.states[key]
		state := before.AdjustedForClockSteps(now)
		if state.ManifestRemovedAt.IsZero() {
			state.ManifestRemovedAt = now
			state.Rollout.Replicas = 0 // as after a scale to zero, the next pods start with the version that is declared by then
			if result := state.Runs[key.Name].Result; result != nil {
				state.ManifestRemovedAt = result.At.AdvanceTo(now)
			}
		}
		period := retention(key, &state)
		expiry := state.ManifestRemovedAt.Expiry(period, now)
		if period == 0 || expiry.Reached(now) {
			w.forget(key)
			continue
		}
		if state.ManifestRemovedAt != before.ManifestRemovedAt {
			w.storeState(key, state)
		} else {
			w.states[key] = state // the other adjusted times are not worth a write
		}
		w.wakeAt = pod.Earliest(w.wakeAt, expiry)
		remembered[period] = append(remembered[period], key)
	}
	for _, keys := range remembered {
		w.forgetExcess(keys)
	}
}

func (w *workloads) forgetExcess(remembered []apps.Key) {
	if len(remembered) <= rememberedMax {
		return
	}
	slices.SortFunc(remembered, func(a, b apps.Key) int {
		return cmp.Or(w.states[a].ManifestRemovedAt.Wall.Compare(w.states[b].ManifestRemovedAt.Wall), cmp.Compare(a.String(), b.String()))
	})
	for _, key := range remembered[:len(remembered)-rememberedMax] {
		w.forget(key)
	}
}
