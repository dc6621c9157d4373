package controller

import (
	"encoding/json"
	"maps"

	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/workload"
)

// A backup records the Jobs that have succeeded. This file finds them in the states of the workloads, and restores them.

// trackSuccess must follow each change of a workload's state.
func (w *workloads) trackSuccess(key apps.Key) {
	state := w.states[key]
	before, hadSucceeded := w.succeeded[key]
	switch job, hasSucceeded := state.Succeeded(key); {
	case hasSucceeded && !apiequality.Semantic.DeepEqual(before, job):
		w.succeeded[key], w.succeededChanged = job, true
	case !hasSucceeded && hadSucceeded:
		delete(w.succeeded, key)
		w.succeededChanged = true
	}
}

// SucceededJobs returns the Jobs whose last run has succeeded, including those whose manifests are gone.
func (m *Manager) SucceededJobs() map[apps.Key]objects.SucceededJob {
	return maps.Clone(m.workloads.succeeded)
}

// TakeSucceededChanged reports whether the result of SucceededJobs has changed since the last call.
func (m *Manager) TakeSucceededChanged() (changed bool) {
	changed, m.workloads.succeededChanged = m.workloads.succeededChanged, false
	return changed
}

// StoredSucceededJobs is [Manager.SucceededJobs] for the encoded states of an agent that is not running.
func StoredSucceededJobs(saved map[string][]byte) map[apps.Key]objects.SucceededJob {
	succeeded := map[apps.Key]objects.SucceededJob{}
	for name, raw := range saved {
		state := decodeOrEmpty(raw)
		if job, hasSucceeded := state.Succeeded(apps.ParseKey(name)); hasSucceeded {
			succeeded[job.Ref] = job
		}
	}
	return succeeded
}

// RestoredStates returns the encoded states to add to the saved states for the Jobs of a backup. An installed Job keeps its own run,
// because the data on this machine has come from that run.
func RestoredStates(jobs []objects.SucceededJob, saved map[string][]byte, isInstalled func(apps.Key) bool) map[string][]byte {
	restored := map[string][]byte{}
	for _, job := range jobs {
		name := job.String()
		if _, hasRun := decodeOrEmpty(saved[name]).Runs[job.Name]; !hasRun || !isInstalled(job.Ref) {
			restored[name] = encodeState(name, workload.RestoredState(job))
		}
	}
	return restored
}

// decodeOrEmpty returns an empty state if raw is unreadable, which the agent reports when it starts.
func decodeOrEmpty(raw []byte) (state workload.State) {
	if json.Unmarshal(raw, &state) != nil {
		return workload.State{}
	}
	return state
}
