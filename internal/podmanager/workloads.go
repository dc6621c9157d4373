package podmanager

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// workloads holds the state of each workload and generates its pods, which count as declared by the workload's source.
type workloads struct {
	sources *sources
	pods    *podTable

	states   map[apps.Key]workload.State
	saved    map[string][]byte          // states in the state file, by Key.String
	failed   bool                       // the last save failed
	decided  map[apps.Key][]*corev1.Pod // the desired pods of each decision of the last plan that was not cached
	last     map[apps.Key]cachedDecision
	progress []workload.Progress // as of the last plan
	planned  pod.Timestamp       // time of the last plan
	next     pod.Timestamp       // deadline for the next plan
}

// cachedDecision is the last decision for a workload, with its inputs.
type cachedDecision struct {
	object  apps.Object
	members map[string]workload.Member
	suffix  string
	failed  bool
	saved   bool // the state file has the resulting state
	workload.Decision
}

func newWorkloads(from *sources, pods *podTable) *workloads {
	return &workloads{
		sources: from, pods: pods,
		states: map[apps.Key]workload.State{}, saved: map[string][]byte{}, last: map[apps.Key]cachedDecision{},
	}
}

func (w *workloads) recover(saved map[string][]byte) error {
	for text, raw := range saved {
		var s workload.State
		if err := json.Unmarshal(raw, &s); err != nil {
			return fmt.Errorf("cannot read the state of workload %s: %w", text, err)
		}
		w.saved[text] = raw
		w.states[apps.ParseKey(text)] = s
	}
	return nil
}

// due reports whether plan must run, because a pod changed, a deadline passed or the clock jumped.
func (w *workloads) due(now pod.Timestamp, changed bool) bool {
	return len(w.states) > 0 && (changed || w.next.Reached(now) || w.planned.Stepped(now).Abs() > pod.MinClockStep)
}

// plan returns the pods that the workloads need now, by source. in holds the inputs that all workloads share.
func (w *workloads) plan(members membersByOwner, in workload.Input) (generated map[string][]*corev1.Pod, out []Effect) {
	if w.planned.Stepped(in.Now).Abs() > pod.MinClockStep {
		w.invalidateAll()
	}
	w.next, w.planned, w.progress, w.decided = pod.Timestamp{}, in.Now, nil, map[apps.Key][]*corev1.Pod{}
	generated = map[string][]*corev1.Pod{}
	suffixes := workload.Suffixes(w.sources.workloadKeys(), members)
	holder := map[apps.Key]string{}
	for _, set := range w.sources.sorted() {
		for _, o := range set.Workloads {
			key := apps.KeyOf(o)
			if _, taken := holder[key]; taken {
				continue
			}
			holder[key] = set.Source
			in.Workload, in.Members, in.Suffix = o, members[key], suffixes[key]
			d := w.decide(in)
			w.next = pod.Earliest(w.next, d.WakeAt)
			out = append(out, w.pods.inspect(d.Inspect, in.Now)...)
			generated[set.Source] = append(generated[set.Source], d.Pods...)
			w.progress = append(w.progress, workload.Progress{
				Key: key, Source: set.Source, Object: o, Status: d.Status, State: d.State, Members: in.Members,
			})
			for _, e := range d.Events {
				out = append(out, RecordEvent{Object: workloadReference(o), Type: eventType(e.Warning), Reason: e.Reason, Message: e.Message})
			}
		}
	}
	if w.sources.complete() {
		w.forgetUndeclared(holder, in.Now)
	}
	return generated, slices.Concat(out, w.save(), w.stopFailedJobs())
}

// decide is [workload.Decide] with a cache, because pods report often and each decision builds all of a workload's pods.
func (w *workloads) decide(in workload.Input) workload.Decision {
	key := apps.KeyOf(in.Workload)
	last, known := w.last[key]
	same := known && last.object == in.Workload && last.failed == w.failed && last.suffix == in.Suffix
	if same && !last.WakeAt.Reached(in.Now) && maps.Equal(last.members, in.Members) {
		return last.Decision
	}
	in.State, in.Stored, in.Orphan = w.states[key], !w.failed, w.pods.runsAsOrphan
	d := workload.Decide(in)
	last = cachedDecision{object: in.Workload, members: in.Members, suffix: in.Suffix, failed: w.failed, Decision: d}
	last.Events = nil
	w.states[key], w.last[key], w.decided[key] = d.State, last, d.Pods
	return d
}

func (w *workloads) invalidateAll() { clear(w.last) }

func (w *workloads) invalidateOwner(p *corev1.Pod) {
	owner, _ := apps.OwnerOf(p)
	delete(w.last, owner)
}

// forgetRollout drops the rollout state of a pod's workload, which is then derived from the manifest and the pods.
func (w *workloads) forgetRollout(p *corev1.Pod) {
	owner, _ := apps.OwnerOf(p)
	if state, known := w.states[owner]; known {
		state.Rollout = workload.Rollout{}
		w.states[owner] = state
		delete(w.last, owner)
	}
}

// restart makes the next plan restart the pods of a workload.
func (w *workloads) restart(key apps.Key, token string) {
	state := w.states[key]
	state.Restart = token
	w.states[key] = state
	delete(w.last, key)
}

func (w *workloads) forget(key apps.Key) []Effect {
	delete(w.states, key)
	delete(w.last, key)
	return w.save()
}

// save returns the effect that stores the changed states, if there are any.
func (w *workloads) save() []Effect {
	save := SaveWorkloads{Put: map[string][]byte{}}
	for key, state := range w.states {
		if w.last[key].saved {
			continue // a state holds a pod template, and most decisions change no state
		}
		raw, err := json.Marshal(state)
		if err != nil {
			panic(fmt.Sprintf("cannot encode the state of %s: %v", key, err)) // a bug in the types
		}
		if text := key.String(); !bytes.Equal(raw, w.saved[text]) && string(raw) != "{}" {
			save.Put[text] = raw
		} else if last, known := w.last[key]; known {
			last.saved = true
			w.last[key] = last
		}
	}
	for text := range w.saved {
		if _, still := w.states[apps.ParseKey(text)]; !still {
			save.Drop = append(save.Drop, text)
		}
	}
	if len(save.Put)+len(save.Drop) > 0 {
		return []Effect{save}
	}
	return nil
}

// finishSave records the result of save.
func (w *workloads) finishSave(e WorkloadsSaved, now pod.Timestamp) {
	if w.failed = e.Err != nil; w.failed {
		w.next = pod.Earliest(w.next, now.Add(rolloutRetry))
		return
	}
	maps.Copy(w.saved, e.Put)
	for _, text := range e.Drop {
		delete(w.saved, text)
	}
}

// currentProgress returns the progress of the last plan, with the members that its new decisions have changed since.
func (w *workloads) currentProgress(suspended *suspensions, uses pod.ConfigHashFunc) []workload.Progress {
	out := slices.Clone(w.progress)
	for i, p := range out {
		pods, isNew := w.decided[p.Key]
		if !isNew {
			continue
		}
		entries := map[pod.ObjectKey]*entry{}
		add := func(member *corev1.Pod) {
			if key := pod.ScopedKey(member); w.pods.entries[key] != nil {
				entries[key] = w.pods.entries[key]
			}
		}
		for _, m := range p.Members {
			add(m.Pod)
		}
		for _, desired := range pods {
			add(desired)
		}
		out[i].Members = workloadMembers(entries, suspended, uses)[p.Key]
	}
	return out
}

// membersByOwner holds the pods of each workload by name.
type membersByOwner map[apps.Key]map[string]workload.Member

// workloadMembers returns the current state of those entries that belong to workloads.
func workloadMembers(entries map[pod.ObjectKey]*entry, suspended *suspensions, uses pod.ConfigHashFunc) membersByOwner {
	out := membersByOwner{}
	for key, e := range entries {
		p := e.desired
		if p == nil && e.active != nil {
			p = e.active.desired
		}
		if p == nil || key.Cluster {
			continue
		}
		if owner, owned := apps.OwnerOf(p); owned {
			if out[owner] == nil {
				out[owner] = map[string]workload.Member{}
			}
			out[owner][key.Name] = e.member(p, suspended.reason(p, nil), uses)
		}
	}
	return out
}

func (e *entry) member(p *corev1.Pod, suspended *pod.SuspendRequest, uses pod.ConfigHashFunc) workload.Member {
	out := workload.Member{Pod: p, Leaving: e.desired == nil, Stopped: suspended != nil && suspended.Reason != ReasonEvicted}
	c := e.active
	out.Admitted = c != nil && !c.deleting
	if c == nil || c.report.Status == nil {
		return out
	}
	if out.Postponed = c.update.why != nil && !c.deleting && !out.Leaving && sameOwner(c.desired, p); out.Postponed {
		out.Pod = c.desired
	}
	out.Settled = !out.Leaving && c.settled(out.Pod) && !c.hasStaleValues(uses)
	out.Unobserved, out.CrashLoops = c.report.Observed.TakenAt.IsZero(), c.desired == out.Pod && !c.deleting && c.crashLoops()
	out.Phase, out.Created, out.Ended = c.report.Status.Phase, c.report.Record.Started, c.endedAt.at
	if !c.deleting {
		out.ReadySince, out.InspectedAt, out.StartLatency = c.readySince.at, c.inspectedAt(), c.startLatency()
	}
	for _, s := range slices.Concat(c.report.Status.InitContainerStatuses, c.report.Status.ContainerStatuses) {
		out.Restarts += s.RestartCount
	}
	return out
}
