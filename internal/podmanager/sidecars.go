package podmanager

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// reasonInjection is the reason of pods that cannot get their sidecars. They wait: none is ever
// started without.
const reasonInjection = "InjectionFailed"

// sidecars are the SidecarSets of the node.
type sidecars struct {
	inForce []*kruise.SidecarSet // ordered by name
	// before are those that sources wanted when the agent started: they count until their
	// source delivers.
	before []*kruise.SidecarSet
	// histories are the revisions by set, also of sets that are gone and that pods have
	// something of, and library is all of them.
	histories map[string]sidecarset.History
	library   sidecarset.Library
	// saved are the revisions in the state file, and saving those that will be there when the
	// effect that stores them is carried out, nil when none is. dirty says that the histories
	// may have others, and failure why the state file did not take them.
	saved, saving map[string][]byte
	dirty         bool
	failure       error
	slots         slotVersions
	blocked       map[blockedKey]blocked
	// next is when the next steps are decided if nothing happens before.
	next pod.Timestamp
	// shown says that there is a set to be seen.
	shown bool
}

// slotVersions are the numbers that the slots of hot upgrades get: each a new one, which the
// state file has before it is given.
type slotVersions struct{ used, reserved, wanted int64 }

// next returns a number that no slot had. By the time of day it is a new one even where the state
// file was lost.
func (v *slotVersions) next(now pod.Timestamp) int64 {
	if v.reserved > v.used {
		return v.reserved
	}
	return max(v.used+1, now.Wall.Unix())
}

func newSidecars() sidecars {
	return sidecars{
		histories: map[string]sidecarset.History{}, library: sidecarset.Library{}, saved: map[string][]byte{},
		blocked: map[blockedKey]blocked{},
	}
}

// recover takes up the sets of the agent before this one: its pods are composed of them.
func (s *sidecars) recover(from SavedSidecarSets) error {
	var failed []error
	s.before, s.slots = from.Wanted, slotVersions{used: from.SlotVersion, reserved: from.SlotVersion}
	for _, name := range slices.Sorted(maps.Keys(from.Revisions)) {
		var r sidecarset.Revision
		if err := json.Unmarshal(from.Revisions[name], &r); err != nil || r.Set == nil {
			failed = append(failed, fmt.Errorf("cannot read revision %s of a SidecarSet: %w", name, err))
			continue
		}
		s.saved[name] = from.Revisions[name]
		s.histories[r.Set.Name] = append(s.histories[r.Set.Name], r)
	}
	for _, h := range s.histories {
		sidecarset.SortHistory(h)
	}
	s.library = sidecarset.LibraryOf(s.histories)
	// What a source wants may have been refused: in force was what has a revision.
	for _, set := range s.before {
		if latest, ok := s.histories[set.Name].Latest(); ok && s.find(set.Name) == nil {
			s.inForce = append(s.inForce, latest.Set)
		}
	}
	return errors.Join(failed...)
}

// find returns the set in force of a name, nil when there is none.
func (s *sidecars) find(name string) *kruise.SidecarSet {
	at := slices.IndexFunc(s.inForce, func(o *kruise.SidecarSet) bool { return o.Name == name })
	if at < 0 {
		return nil
	}
	return s.inForce[at]
}

// sidecarSetsKnown reports whether it is known which sets there are, as far as the machine
// itself says: a pod must not start without its sidecars because a file was read late. A source
// in the network may be away for days; what it said last counts.
func (m *Manager) sidecarSetsKnown() bool {
	_, spoke := m.sources[objects.FileName]
	return spoke || !slices.Contains(m.settings.Sources, objects.FileName)
}

// settleSidecarSets brings the sets that are wanted into force, as far as they go together, and
// notes their revisions.
func (m *Manager) settleSidecarSets(whitelist *corev1.ConfigMap) {
	s := &m.sidecars
	var wanted []*kruise.SidecarSet
	for _, name := range slices.Sorted(maps.Keys(m.sources)) {
		wanted = append(wanted, m.sources[name].SidecarSets...)
	}
	for _, set := range s.before {
		name := set.Annotations[pod.SourceAnnotation]
		if _, spoke := m.sources[name]; !spoke && slices.Contains(m.settings.Sources, name) {
			wanted = append(wanted, set)
		}
	}
	now, refusals := sidecarset.Settle(s.inForce, wanted, whitelist)
	for i, set := range now {
		before, known := s.histories[set.Name].Latest()
		now[i] = withGeneration(set, before.Set)
		h := s.histories[set.Name].Revise(now[i], m.now.Wall)
		s.histories[set.Name] = h
		if latest, _ := h.Latest(); !known || before.Number != latest.Number {
			for _, note := range apis.WithoutEffect(now[i]) {
				m.do(RecordEvent{Object: setReference(set.Name), Type: corev1.EventTypeNormal, Reason: "WithoutEffect", Message: note})
			}
		}
	}
	s.inForce = now
	m.trimRevisions()
	m.reportRefusals(refusals)
	m.due.rollout = true
}

// withGeneration returns a set with its generation: one more than that of the version before,
// nil for none, if it wants anything else.
func withGeneration(set, before *kruise.SidecarSet) *kruise.SidecarSet {
	out := *set
	out.Generation = 1
	if before != nil {
		out.Generation = before.Generation
		if !apiequality.Semantic.DeepEqual(before.Spec, set.Spec) {
			out.Generation++
		}
	}
	return &out
}

// trimRevisions forgets the revisions that nobody needs.
func (m *Manager) trimRevisions() {
	s := &m.sidecars
	var all []pod.Sidecars
	for _, e := range m.entries {
		if e.active != nil {
			all = append(all, e.active.sidecars)
		}
	}
	used := sidecarset.Used(all)
	for name, h := range s.histories {
		if s.find(name) != nil {
			h = h.Trim(used)
		} else {
			h = slices.DeleteFunc(slices.Clone(h), func(r sidecarset.Revision) bool { return !used[r.Name] && m.listed && m.complete() })
		}
		s.histories[name] = h
		if len(h) == 0 {
			delete(s.histories, name)
		}
	}
	s.library, s.dirty = sidecarset.LibraryOf(s.histories), true
}

// save returns what the state file does not have yet, nil when it has all: a pod must never be
// made from a revision that an agent after this one would not know.
func (s *sidecars) save() *SaveSidecarSets {
	if !s.dirty || s.saving != nil {
		return nil
	}
	want, save := map[string][]byte{}, &SaveSidecarSets{Put: map[string][]byte{}}
	for _, h := range s.histories {
		for i := range h {
			raw, err := json.Marshal(h[i])
			if err != nil {
				panic(fmt.Sprintf("cannot encode revision %s: %v", h[i].Name, err)) // it was decoded
			}
			want[h[i].Name] = raw
			if !bytes.Equal(raw, s.saved[h[i].Name]) {
				save.Put[h[i].Name] = raw
			}
		}
	}
	for name := range s.saved {
		if want[name] == nil {
			save.Drop = append(save.Drop, name)
		}
	}
	if s.slots.wanted > s.slots.reserved {
		save.SlotVersion = s.slots.wanted
	}
	if len(save.Put)+len(save.Drop) == 0 && save.SlotVersion == 0 {
		s.dirty, s.failure = false, nil
		return nil
	}
	s.saving = want
	return save
}

func (e SidecarSetsSaved) apply(m *Manager) {
	s, failed := &m.sidecars, m.sidecars.failure != nil
	if s.failure = e.Err; e.Err == nil {
		s.saved, s.dirty, s.slots.reserved = s.saving, false, max(s.slots.reserved, s.slots.wanted)
	}
	s.saving = nil
	if failed && e.Err == nil {
		m.retryUpdates()
	}
	m.due.admission, m.due.rollout = true, e.Err == nil
}

// reportRefusals tells why a set is not in force as it is wanted.
func (m *Manager) reportRefusals(refusals []sidecarset.Refusal) {
	var problems []objects.Problem
	for _, r := range refusals {
		stays := ""
		if r.Kept {
			stays = "; the version before stays in force"
		}
		for _, e := range r.Errors {
			origin := r.Set.Annotations[pod.OriginAnnotation]
			problems = append(problems, objects.Problem{
				Origin: origin, Object: types.NamespacedName{Name: r.Set.Name}, Kind: kruise.Kind, Field: e.Field, Reason: r.Reason,
				KeptLastGood: r.Kept,
				Message:      fmt.Sprintf("%s: cannot accept SidecarSet %s: %s%s", origin, r.Set.Name, e.Error(), stays),
			})
		}
	}
	for _, set := range m.sidecars.inForce {
		if err := m.sidecars.histories[set.Name].CheckPinned(); err != nil {
			origin := set.Annotations[pod.OriginAnnotation]
			problems = append(problems, objects.Problem{
				Origin: origin, Object: types.NamespacedName{Name: set.Name}, Kind: kruise.Kind, Reason: "RevisionNotFound",
				Message: fmt.Sprintf("%s: SidecarSet %s cannot be injected into new pods: %v", origin, set.Name, err),
			})
		}
	}
	m.report("SidecarSets", problems)
}

// compose returns a pod that is to be started with what the sets in force put into it, and what
// that is.
func (m *Manager) compose(desired *corev1.Pod) (*corev1.Pod, pod.Sidecars, error) {
	s := &m.sidecars
	var matching []*kruise.SidecarSet
	for _, set := range s.inForce {
		if sidecarset.Matches(set, desired, m.node.Namespaces) && !set.Spec.InjectionStrategy.Paused {
			matching = append(matching, set)
		}
	}
	var versions []sidecarset.Version
	for _, set := range sidecarset.WithoutBases(matching) {
		v, err := s.histories[set.Name].Choose(desired)
		if err != nil {
			return nil, nil, err
		}
		versions = append(versions, v)
	}
	if len(versions) == 0 {
		return desired, nil, nil
	}
	if s.failure != nil {
		return nil, nil, errors.New("the revisions of the SidecarSets cannot be stored")
	}
	has := sidecarset.Keep(desired, sidecarset.Begin(versions, m.now), s.library)
	out, err := s.inject(desired, has)
	return out, has, err
}

// inject returns a pod with what it has of sets, if that is a pod that the API server would
// take.
func (s *sidecars) inject(desired *corev1.Pod, has pod.Sidecars) (*corev1.Pod, error) {
	if len(has) == 0 {
		return desired, nil
	}
	out, err := sidecarset.Inject(desired, has, s.library)
	if err != nil {
		return nil, err
	}
	if errs := apis.Validate(apis.Default(out)); len(errs) > 0 {
		return nil, fmt.Errorf("cannot inject SidecarSets: the pod would not be valid: %w", errs.ToAggregate())
	}
	return out, nil
}

// composeRunning returns what a pod is that runs and has no record. Of the sets that select it,
// those count whose containers are there, whatever they give to new pods.
func (m *Manager) composeRunning(desired *corev1.Pod, o pod.Observation) (*corev1.Pod, pod.Sidecars) {
	s := &m.sidecars
	running := sidecarset.Running(func(name string) (pod.Container, bool) {
		c, there := o.Latest(name)
		own, _ := pod.Find(&desired.Spec, name)
		return c, there && (own == nil || !pod.SameHash(c.Hash, pod.ContainerHash(own)))
	})
	var there []*kruise.SidecarSet
	for _, set := range s.inForce {
		if sidecarset.Matches(set, desired, m.node.Namespaces) && running.Has(set) {
			there = append(there, set)
		}
	}
	if len(there) == 0 {
		return desired, nil
	}
	has := pod.Sidecars{}
	for _, set := range sidecarset.WithoutBases(there) {
		s.histories[set.Name], has[set.Name] = s.histories[set.Name].Adopt(running, m.now)
	}
	s.library, s.dirty = sidecarset.LibraryOf(s.histories), true
	has = sidecarset.Keep(desired, has, s.library)
	out, err := s.inject(desired, has)
	if err != nil {
		m.event(desired, corev1.EventTypeWarning, reasonInjection, "The running pod is taken up without its sidecars: "+err.Error())
		return desired, nil
	}
	return out, has
}

// forget drops what is remembered of a pod that is gone.
func (s *sidecars) forget(uid types.UID) {
	maps.DeleteFunc(s.blocked, func(k blockedKey, _ blocked) bool { return k.uid == uid })
}
