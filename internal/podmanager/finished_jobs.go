package podmanager

import (
	"cmp"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// A finished Job is remembered after its manifest disappears, so that it does not run again over live data when the
// manifest returns. Beyond rememberedJobsMax, those that have been absent longest are forgotten.
const (
	rememberJobsFor   = 7 * 24 * time.Hour
	rememberedJobsMax = 1000
)

// forgetUndeclared drops the states of workloads that no source holds, except those of recently removed finished Jobs.
func (w *workloads) forgetUndeclared(holder map[apps.Key]string, now pod.Timestamp) {
	var remembered []apps.Key
	for key, state := range w.states {
		if holder[key] != "" {
			continue
		}
		delete(w.last, key)
		if state.Absent.IsZero() {
			state.Absent = now
		}
		expiry := state.Absent.Add(rememberJobsFor)
		if key.Kind != "Job" || state.Runs[key.Name].Result == nil || expiry.Reached(now) {
			delete(w.states, key)
			continue
		}
		w.states[key], w.next = state, pod.Earliest(w.next, now.Add(expiry.Until(now)))
		remembered = append(remembered, key)
	}
	if excess := len(remembered) - rememberedJobsMax; excess > 0 {
		slices.SortFunc(remembered, func(a, b apps.Key) int {
			return cmp.Or(w.states[a].Absent.Wall.Compare(w.states[b].Absent.Wall), pod.CompareKeys(a.NamespacedName, b.NamespacedName))
		})
		for _, key := range remembered[:excess] {
			delete(w.states, key)
		}
	}
}

// Remembers reports whether the node has the state of a workload.
func (m *Manager) Remembers(key apps.Key) bool {
	_, known := m.workloads.states[key]
	return known
}

// ForgetJob drops the result of a Job that no source declares, so that the Job runs when it is applied again.
type ForgetJob struct{ Key apps.Key }

func (e ForgetJob) apply(m *Manager) {
	delete(m.workloads.states, e.Key)
	delete(m.workloads.last, e.Key)
	m.saveWorkloads()
}
