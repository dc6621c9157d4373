package podmanager

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// workloads holds the state of each workload and generates its pods, which count as declared by the workload's source.
type workloads struct {
	node        *node
	sources     *sources
	pods        *podTable
	suspensions *suspensions

	states     map[apps.Key]workload.State
	undeclared map[apps.Key]bool // states without a manifest
	saved      map[string][]byte // states in the state file, by Key.String
	unsaved    map[apps.Key]bool // states that may differ from saved
	saveFailed bool              // the last save failed

	plans     map[apps.Key]*workloadPlan                // of the declared workloads
	ownedPods map[apps.Key]map[string]workload.OwnedPod // each workload's pods, as of the last plan
	timers    map[apps.Key]pod.Timestamp                // when decisions expire
	order     []*workloadPlan                           // by source and key
	decided   map[apps.Key]bool                         // workloads that the last plan recomputed
	progress  []workload.Progress                       // as published; nil if outdated
	plannedAt pod.Timestamp                             // time of the last plan
	wakeAt    pod.Timestamp                             // deadline for the next plan
}

// workloadPlan is a declared workload with its last decision.
type workloadPlan struct {
	key           apps.Key
	source        *sourceSnapshot
	object        apps.Object
	refs          []objects.Ref // of its template
	podNameSuffix string
	valid         bool // no input has changed since the decision
	workload.Decision
}

func newWorkloads(n *node, from *sources, pods *podTable, suspended *suspensions) *workloads {
	return &workloads{
		node: n, sources: from, pods: pods, suspensions: suspended,
		states: map[apps.Key]workload.State{}, undeclared: map[apps.Key]bool{}, saved: map[string][]byte{}, unsaved: map[apps.Key]bool{},
		plans: map[apps.Key]*workloadPlan{}, ownedPods: map[apps.Key]map[string]workload.OwnedPod{}, timers: map[apps.Key]pod.Timestamp{},
	}
}

func (w *workloads) recover(saved map[string][]byte) error {
	var errs []error
	for text, raw := range saved {
		var s workload.State
		if err := json.Unmarshal(raw, &s); err != nil {
			errs = append(errs, fmt.Errorf("cannot read the state of workload %s: %w", text, err))
			continue
		}
		w.saved[text] = raw
		key := apps.ParseKey(text)
		w.states[key], w.undeclared[key] = s, true
	}
	return errors.Join(errs...)
}

// needsPlan reports whether plan must run, because a pod changed, a deadline passed or the clock jumped.
func (w *workloads) needsPlan(now pod.Timestamp, changed bool) bool {
	return len(w.states) > 0 && (changed || w.wakeAt.Reached(now) || w.plannedAt.Stepped(now).Abs() > pod.MinClockStep)
}

// plan reconciles the workloads whose manifest, pods or deadline require it, and declares their pods in their sources.
// in holds the inputs that all workloads share.
func (w *workloads) plan(in workload.Input) (out []Effect) {
	if w.plannedAt.Stepped(in.Now).Abs() > pod.MinClockStep {
		w.invalidateAll()
	}
	for key, at := range w.timers {
		if at.Reached(in.Now) {
			w.invalidate(key)
		}
	}
	if newKeys, newNames := w.readManifests(), w.refreshOwnedPods(); newKeys || newNames {
		w.assignPodNameSuffixes()
	}
	keys := slices.Collect(maps.Keys(w.pods.toPlan))
	sort.Slice(keys, func(i, j int) bool { return keys[i].String() < keys[j].String() })
	w.wakeAt, w.plannedAt, w.decided, w.pods.toPlan = pod.Timestamp{}, in.Now, map[apps.Key]bool{}, map[apps.Key]bool{}
	for _, key := range keys {
		w.progress = nil
		if p := w.plans[key]; p != nil {
			events := w.decide(p, in)
			out = append(append(out, w.pods.requestInspections(p.PodsToRefresh, in.Now)...), events...)
		}
	}
	for _, at := range w.timers {
		w.wakeAt = pod.Earliest(w.wakeAt, at)
	}
	if w.sources.allSynced() {
		w.forgetUndeclared(in.Now)
	}
	return slices.Concat(out, w.save(), w.stopFailedJobs(keys))
}

// readManifests applies the changed manifests to the plans, and reports whether a plan was added or removed.
func (w *workloads) readManifests() (newKeys bool) {
	for _, key := range w.sources.changedWorkloads {
		from, p := w.sources.sourceOf(key), w.plans[key]
		w.invalidate(key)
		if p != nil && p.source != from {
			w.sources.replacePods(p.source, p.Pods, nil)
			delete(w.plans, key)
			delete(w.ownedPods, key)
			delete(w.timers, key)
			p, newKeys, w.undeclared[key] = nil, true, true
		}
		if from == nil {
			continue
		}
		if p == nil {
			p, newKeys = &workloadPlan{key: key, source: from}, true
			w.plans[key] = p
			delete(w.undeclared, key)
		}
		p.object = from.workloads[key]
		p.refs = objects.ReferencesOf(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace}, Spec: apis.TemplateOf(p.object).Spec})
	}
	if w.sources.changedWorkloads = nil; newKeys {
		w.order = slices.SortedFunc(maps.Values(w.plans), func(a, b *workloadPlan) int {
			return cmp.Or(cmp.Compare(a.source.Source, b.source.Source), cmp.Compare(a.key.Kind, b.key.Kind),
				pod.CompareKeys(a.key.NamespacedName, b.key.NamespacedName))
		})
	}
	return newKeys
}

// refreshOwnedPods refreshes the cached pod states of changed workloads, and reports whether pod name suffixes may be
// affected.
func (w *workloads) refreshOwnedPods() (newNames bool) {
	for key := range w.pods.toPlan {
		if before, ownedPods := w.ownedPods[key], w.currentOwnedPods(key); w.plans[key] != nil && !maps.Equal(before, ownedPods) {
			w.ownedPods[key], w.plans[key].valid = ownedPods, false
			newNames = newNames || len(before) == 0 || len(ownedPods) == 0 || workload.SuffixOf(key, before) != workload.SuffixOf(key, ownedPods)
		}
	}
	return newNames
}

func (w *workloads) assignPodNameSuffixes() {
	for key, suffix := range workload.PodNameSuffixes(slices.Collect(maps.Keys(w.plans)), w.ownedPods) {
		if p := w.plans[key]; p.podNameSuffix != suffix {
			p.podNameSuffix = suffix
			w.invalidate(key)
		}
	}
}

// decide recomputes a workload's decision and returns its events. A valid decision is reused, because pods report often
// and each decision builds all of the workload's pods.
func (w *workloads) decide(p *workloadPlan, in workload.Input) (out []Effect) {
	if p.valid {
		return nil
	}
	in.Workload, in.OwnedPods, in.PodNameSuffix = p.object, w.ownedPods[p.key], p.podNameSuffix
	in.State, in.StatePersisted, in.RunsAsOrphan = w.states[p.key], !w.saveFailed, w.pods.runsAsOrphan
	d := workload.Decide(in)
	w.sources.replacePods(p.source, p.Pods, d.Pods)
	p.Decision, p.valid = d, true
	w.states[p.key], w.unsaved[p.key], w.decided[p.key] = d.State, true, true
	if delete(w.timers, p.key); !d.WakeAt.IsZero() {
		w.timers[p.key] = d.WakeAt
	}
	for _, e := range d.Events {
		out = append(out, RecordEvent{Object: workloadReference(p.object), Type: e.Type, Reason: e.Reason, Message: e.Message})
	}
	return out
}

// invalidate makes the next plan recompute a workload.
func (w *workloads) invalidate(key apps.Key) {
	w.pods.toPlan[key] = true
	if p := w.plans[key]; p != nil {
		p.valid = false
	}
}

func (w *workloads) invalidateAll() {
	for key := range w.plans {
		w.invalidate(key)
	}
}

func (w *workloads) invalidateOwner(p *corev1.Pod) {
	if owner, owned := apps.OwnerOf(p); owned {
		w.invalidate(owner)
	}
}

// invalidateDependents invalidates the workloads whose templates reference one of the objects.
func (w *workloads) invalidateDependents(changed []objects.Ref) {
	for _, ref := range changed {
		for _, p := range w.order {
			if p.valid && slices.Contains(p.refs, ref) {
				w.invalidate(p.key)
			}
		}
	}
}

// forgetRollout drops the rollout state of a pod's workload, which is then derived from the manifest and the pods.
func (w *workloads) forgetRollout(p *corev1.Pod) {
	owner, _ := apps.OwnerOf(p)
	if state, known := w.states[owner]; known {
		state.Rollout = workload.Rollout{}
		w.states[owner], w.unsaved[owner] = state, true
		w.invalidate(owner)
	}
}

// restart makes the next plan restart the pods of a workload.
func (w *workloads) restart(key apps.Key, token string) {
	if state, known := w.states[key]; known {
		state.Restart = token
		w.states[key], w.unsaved[key] = state, true
		w.invalidate(key)
	}
}

// forget drops the state of a workload. The next save removes it from the state file.
func (w *workloads) forget(key apps.Key) {
	delete(w.states, key)
	delete(w.undeclared, key)
	w.unsaved[key] = true
}

// save returns the effect that stores the changed states, if there are any. They stay unsaved until the next call finds
// them in the state file.
func (w *workloads) save() []Effect {
	save := SaveWorkloads{Put: map[string][]byte{}}
	for key := range w.unsaved {
		state, known := w.states[key]
		raw, err := json.Marshal(state)
		if err != nil {
			panic(fmt.Sprintf("cannot encode the state of %s: %v", key, err)) // a bug in the types
		}
		switch text := key.String(); {
		case !known && w.saved[text] != nil:
			save.Drop = append(save.Drop, text)
		case known && !bytes.Equal(raw, w.saved[text]) && string(raw) != "{}":
			save.Put[text] = raw
		default:
			delete(w.unsaved, key)
		}
	}
	if len(save.Put)+len(save.Drop) > 0 {
		return []Effect{save}
	}
	return nil
}

// finishSave records the result of save.
func (w *workloads) finishSave(e WorkloadsSaved, now pod.Timestamp) {
	if w.saveFailed != (e.Err != nil) {
		w.invalidateAll()
	}
	if w.saveFailed = e.Err != nil; w.saveFailed {
		w.wakeAt = pod.Earliest(w.wakeAt, now.Add(rolloutRetry))
		return
	}
	maps.Copy(w.saved, e.Put)
	for _, text := range e.Drop {
		delete(w.saved, text)
	}
}

// currentProgress returns the progress as of the last plan, with refreshed pod states for the workloads that it
// recomputed.
func (w *workloads) currentProgress() []workload.Progress {
	if w.progress != nil && len(w.decided) == 0 {
		return w.progress
	}
	w.progress = make([]workload.Progress, len(w.order))
	for i, p := range w.order {
		ownedPods := w.ownedPods[p.key]
		if w.decided[p.key] {
			ownedPods = w.currentOwnedPods(p.key)
		}
		w.progress[i] = workload.Progress{
			Key: p.key, Source: p.source.Source, Object: p.object, Status: p.Status, State: p.State, OwnedPods: ownedPods,
		}
	}
	return w.progress
}

// currentOwnedPods returns the pods of a workload by name.
func (w *workloads) currentOwnedPods(owner apps.Key) map[string]workload.OwnedPod {
	out := make(map[string]workload.OwnedPod, len(w.pods.byOwner[owner]))
	for key := range w.pods.byOwner[owner] {
		e := w.pods.entries[key]
		p := e.lastDesired()
		out[key.Name] = e.workloadPodState(p, w.suspensions.reason(p, nil), w.node.ConfigHash)
	}
	return out
}

func (e *entry) workloadPodState(p *corev1.Pod, suspended *pod.SuspendRequest, configHash pod.ConfigHashFunc) workload.OwnedPod {
	out := workload.OwnedPod{Pod: p, Terminating: e.desired == nil, Stopped: suspended != nil && suspended.Reason != ReasonEvicted}
	c := e.active
	out.Admitted = c != nil && !c.deleting
	if c == nil || c.report.Status == nil {
		return out
	}
	if out.Postponed = c.update.blockedBy != nil && !c.deleting && !out.Terminating && sameOwner(c.desired, p); out.Postponed {
		out.Pod = c.desired
	}
	out.RunsCurrentSpec = !out.Terminating && c.isUpToDate(out.Pod) && !c.hasStaleConfig(configHash)
	out.Unobserved, out.CrashLoops = c.report.Observed.TakenAt.IsZero(), c.desired == out.Pod && !c.deleting && c.crashLoops()
	out.Phase, out.Created, out.FinishedAt = c.report.Status.Phase, c.report.Record.Started, c.endedAt.at
	if !c.deleting {
		out.ReadySince, out.InspectedAt, out.StartLatency = c.readySince.at, c.inspectedAt(), c.startLatency()
	}
	for _, s := range slices.Concat(c.report.Status.InitContainerStatuses, c.report.Status.ContainerStatuses) {
		out.Restarts += s.RestartCount
	}
	return out
}
