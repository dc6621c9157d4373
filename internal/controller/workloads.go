package controller

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// workloads holds the state and the last decision of each workload. The [planner] changes both, and SidecarSets read them.
type workloads struct {
	podView

	states       map[apps.Key]workload.State // a state may outlast its workload's manifest
	editedStates sets.Set[apps.Key]          // the states that editState has changed since the last plan
	stored       *storedCollection           // the encoded states, by Key.String

	succeeded        map[apps.Key]objects.SucceededJob // see workloads_succeeded.go
	succeededChanged bool
	restoredClaims   sets.Set[types.NamespacedName] // see claim_transfers.go

	copies     map[apps.Key]*copyWatch // see claim_copies.go
	claimTasks []claims.Task           // as last requested

	plans     map[apps.Key]*workloadPlan                // one plan for each declared workload
	order     []*workloadPlan                           // the plans, sorted by source and key
	charts    map[string]*chart                         // the plans of each manifest that has Helm hooks, by origin
	ownedPods map[apps.Key]map[string]workload.OwnedPod // each workload's pods, as of the last plan
	progress  []workload.Progress                       // the last published progress; nil if it is outdated
	plannedAt pod.Timestamp                             // time of the last plan
	wakeAt    pod.Timestamp                             // deadline for the next plan
}

// workloadPlan is a declared workload with its last decision. The decision is reused until one of its inputs changes,
// because pods report often and each decision builds all of the workload's pods.
type workloadPlan struct {
	key           apps.Key
	source        *podmanager.Snapshot
	object        apps.Object
	refs          []objects.Ref // the objects that the template references
	podNameSuffix string
	hooks         workload.Hooks // the state of the Helm hooks that the last decision saw
	isCommand     bool           // the workload is a command Job; see run_command.go
	justDecided   bool           // the last plan recomputed the decision
	workload.Decision
}

func (p *workloadPlan) templatePod() *corev1.Pod {
	return &corev1.Pod{Namespace: p.key.Namespace, Spec: apis.TemplateOf(p.object).Spec}
}

func newWorkloads(pods *podmanager.Manager, c *changes) *workloads {
	return &workloads{
		podView:        newPodView(pods, c),
		states:         map[apps.Key]workload.State{},
		editedStates:   sets.New[apps.Key](),
		stored:         newStoredCollection(),
		succeeded:      map[apps.Key]objects.SucceededJob{},
		restoredClaims: sets.New[types.NamespacedName](),
		copies:         map[apps.Key]*copyWatch{},
		plans:          map[apps.Key]*workloadPlan{},
		ownedPods:      map[apps.Key]map[string]workload.OwnedPod{},
	}
}

// recover loads the stored states. If one state is unreadable, the other states are still loaded.
func (w *workloads) recover(saved map[string][]byte) error {
	var errs []error
	for name, raw := range saved {
		var state workload.State
		if err := json.Unmarshal(raw, &state); err != nil {
			errs = append(errs, fmt.Errorf("cannot read the state of workload %s: %w", name, err))
			continue
		}
		w.stored.load(name, raw)
		if claim, isClaim := strings.CutPrefix(name, restoredClaimPrefix); isClaim {
			w.restoredClaims.Insert(pod.ParseKey(claim))
			continue
		}
		key := apps.ParseKey(name)
		w.states[key] = state
		w.trackSuccess(key)
		w.watchCopy(key, state.Rollout.ReleaseState.Copy)
	}
	return errors.Join(errs...)
}

// needsPlan reports whether plan must run, because a pod changed, a deadline passed or the clock jumped.
func (w *workloads) needsPlan(now pod.Timestamp, changed bool) bool {
	if w.wakeAt.Reached(now) { // even without workloads, because only a plan moves the deadline
		return true
	}
	return len(w.states) > 0 && (changed || w.clockJumped(now))
}

// clockJumped reports whether the wall clock was stepped since the last plan, which moves the schedules of CronJobs.
func (w *workloads) clockJumped(now pod.Timestamp) bool {
	return w.plannedAt.Stepped(now).Abs() > pod.MinClockStep
}

// storeState replaces the state of a workload, in memory and with the next save.
func (w *workloads) storeState(key apps.Key, state workload.State) {
	before := w.copyOf(key)
	w.states[key] = state
	w.trackSuccess(key)
	w.watchCopy(key, *before)
	if !sameStage(before, w.copyOf(key)) {
		w.copyChanged(key, before.Stage)
	}
	name := key.String()
	if raw := encodeState(name, state); string(raw) == "{}" {
		w.stored.revert(name) // an empty state is not worth a write
	} else {
		w.stored.put(name, raw)
	}
}

// editState modifies the state of a workload, and makes the next plan decide again for that workload. It does nothing if the
// workload has no state.
func (w *workloads) editState(key apps.Key, modify func(*workload.State)) {
	if state, known := w.states[key]; known {
		modify(&state)
		w.storeState(key, state)
		w.editedStates.Insert(key)
	}
}

// PodSuperseded is called if the runtime has a successor of a stored pod that the state file does not know. The stored rollout
// state of the pod's workload is then outdated, so PodSuperseded drops it. The next decision derives that state from the manifest
// and the pods.
func (w *workloads) PodSuperseded(p *corev1.Pod) {
	owner, _ := apps.OwnerOf(p)
	w.editState(owner, func(state *workload.State) { state.Rollout = workload.Rollout{} })
}

// restart makes the next plan restart the pods of a workload.
func (w *workloads) restart(e RestartWorkload) {
	w.editState(e.Key, func(state *workload.State) {
		state.Restart, state.Kept.Rebuilt = e.Token, state.Kept.Rebuilt || e.Rebuilt
		state.Followed = state.Followed.Restarted(state.FollowsTags)
	})
}

// forget drops the state of a workload. The next save removes it from the state file.
func (w *workloads) forget(key apps.Key) {
	if w.isCommandJob(key) { // the state is also the Job's manifest
		w.changes.WorkloadChanged(key)
		w.changes.schedule(stepPlan)
	}
	delete(w.states, key)
	w.trackSuccess(key)
	w.stored.drop(key.String())
}

// save returns the effect that stores the changed states, if there are any.
func (w *workloads) save() []podmanager.Effect {
	if w.stored.isSaving() {
		return nil
	}
	if !w.stored.hasUnsaved() {
		if endedFailure := w.stored.skipSave(); endedFailure {
			w.changes.schedule(stepRollOut | stepPlanAllWorkloads)
		}
		return nil
	}
	w.beginSavingCopies()
	put, drop := w.stored.beginSave()
	return []podmanager.Effect{SaveWorkloads{Put: put, Drop: drop}}
}

// finishSave records the result of save. Unlike SidecarSets, workloads keep rolling out after a failed save. Only the deletion
// of the pods of finished Jobs waits, and whatever a restore of a claim could harm (claim_guards.go). Every plan retries the save.
func (w *workloads) finishSave(err error, now pod.Timestamp) {
	failedBefore := w.stored.failed
	w.stored.finishSave(err)
	w.finishSavingCopies(err == nil)
	if w.stored.failed != failedBefore {
		w.changes.schedule(stepRollOut | stepPlanAllWorkloads)
	}
	if w.stored.failed {
		w.wakeAt = pod.Earliest(w.wakeAt, now.Add(rolloutRetry))
	} else if w.stored.hasUnsaved() { // a state has changed during the save, as when the log of a failure has been read
		w.changes.schedule(stepPlan)
	}
}
