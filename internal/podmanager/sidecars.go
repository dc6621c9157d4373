package podmanager

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// reasonInjection means that a pod's sidecars cannot be injected. The pod waits instead of starting without them.
const reasonInjection = "InjectionFailed"

// sidecars holds the SidecarSets and their revisions, injects them into pods and plans their rollouts.
type sidecars struct {
	node    *node
	sources *sources
	pods    *podTable

	active    []*kruise.SidecarSet          // sorted by name
	recovered []*kruise.SidecarSet          // from the state file; each applies until its source has synced
	histories map[string]sidecarset.History // by set, including deleted sets that pods still use
	revisions sidecarset.RevisionIndex      // all revisions in histories

	saved   map[string][]byte // revisions in the state file
	saving  map[string][]byte // replaces saved when the save in progress succeeds; nil if there is none
	dirty   bool              // the state file may be outdated
	saveErr error             // of the last save

	hotUpgradeVersions hotUpgradeVersions
	blocked            map[setPodKey]blockedUpdate
	blockedSince       map[string]pod.Timestamp         // by newest revision: since when some pod cannot get it
	configHashes       map[setPodKey]cachedConfigHashes // cleared when objects or sets change
	startedRollouts    map[string]string                // by set: the revision of the last RolloutStarted event
	completed          map[string]*completedRollout
	wakeAt             pod.Timestamp // deadline for the next rollout step

	// These caches make status queries cheap. Source updates and commands clear them.
	decisions  map[string]sidecarset.Decision // by set, from the last rollout step
	injectable map[*corev1.Pod]bool           // desired pods that passed injectionFailure since the last periodic check
}

// hotUpgradeVersions issues unique SIDECARSET_VERSION values for hot-upgrade containers. Each is stored before it is used.
type hotUpgradeVersions struct{ used, reserved, requested int64 }

// next returns an unused number. Deriving it from the clock keeps it unique if the state file is lost.
func (v *hotUpgradeVersions) next(now pod.Timestamp) int64 {
	if v.reserved > v.used {
		return v.reserved
	}
	return max(v.used+1, now.Wall.Unix())
}

func newSidecars(n *node, from *sources, pods *podTable) *sidecars {
	return &sidecars{
		histories: map[string]sidecarset.History{}, revisions: sidecarset.RevisionIndex{}, saved: map[string][]byte{},
		blocked: map[setPodKey]blockedUpdate{}, blockedSince: map[string]pod.Timestamp{}, node: n, sources: from, pods: pods,
		configHashes: map[setPodKey]cachedConfigHashes{}, startedRollouts: map[string]string{}, completed: map[string]*completedRollout{},
		decisions: map[string]sidecarset.Decision{}, injectable: map[*corev1.Pod]bool{},
	}
}

// recover loads the stored sets and revisions, which the stored pods refer to.
func (s *sidecars) recover(from SavedSidecarSets) error {
	var failed []error
	s.recovered, s.hotUpgradeVersions = from.Desired, hotUpgradeVersions{used: from.HotUpgradeVersion, reserved: from.HotUpgradeVersion}
	for _, name := range slices.Sorted(maps.Keys(from.Revisions)) {
		var r sidecarset.Revision
		if err := json.Unmarshal(from.Revisions[name], &r); err != nil || r.Set == nil {
			failed = append(failed, fmt.Errorf("cannot read revision %s of a SidecarSet: %w", name, cmp.Or(err, errors.New("it has no spec"))))
			continue
		}
		s.saved[name] = from.Revisions[name]
		s.histories[r.Set.Name] = append(s.histories[r.Set.Name], r)
	}
	for _, h := range s.histories {
		sidecarset.SortHistory(h)
	}
	s.revisions = sidecarset.IndexRevisions(s.histories)
	// A declared set may have been rejected. Only those with a revision were active.
	for _, set := range s.recovered {
		if latest, ok := s.histories[set.Name].Latest(); ok && s.find(set.Name) == nil {
			s.active = append(s.active, latest.Set)
		}
	}
	return errors.Join(failed...)
}

// find returns the named set if it is active, or nil.
func (s *sidecars) find(name string) *kruise.SidecarSet {
	at := slices.IndexFunc(s.active, func(o *kruise.SidecarSet) bool { return o.Name == name })
	if at < 0 {
		return nil
	}
	return s.active[at]
}

// syncSets activates the declared sets and records their revisions. It returns problems for those that it rejects.
func (s *sidecars) syncSets(whitelist *corev1.ConfigMap, now pod.Timestamp) (out []Effect, refused []objects.Problem) {
	var desired []*kruise.SidecarSet
	for _, set := range s.sources.sorted() {
		desired = append(desired, set.SidecarSets...)
	}
	for _, set := range s.recovered {
		if s.sources.awaitsFirstSync(set.Annotations[pod.SourceAnnotation]) {
			desired = append(desired, set)
		}
	}
	accepted, refusals := sidecarset.Resolve(s.active, desired, whitelist)
	for i, set := range accepted {
		before, known := s.histories[set.Name].Latest()
		accepted[i] = inheritGeneration(set, before.Set)
		h := s.histories[set.Name].Revise(accepted[i], now.Wall)
		s.histories[set.Name] = h
		if latest, _ := h.Latest(); !known || before.Number != latest.Number {
			for _, message := range apis.NoEffectMessages(set) {
				out = append(out, sidecarSetEvent(set.Name, corev1.EventTypeNormal, "WithoutEffect", message))
			}
		}
	}
	s.active = accepted
	clear(s.configHashes)
	clear(s.completed)
	maps.DeleteFunc(s.startedRollouts, func(name, _ string) bool { return s.find(name) == nil })
	s.trimRevisions()
	return out, s.problems(refusals)
}

// restart gives a set a revision that recreates all its sidecars. This also retries a failed revision.
func (s *sidecars) restart(name, token string, now pod.Timestamp) {
	if at := slices.Index(s.active, s.find(name)); at >= 0 {
		s.active[at] = sidecarset.WithRestartToken(s.active[at], token)
		s.histories[name] = s.histories[name].Revise(s.active[at], now.Wall)
		s.trimRevisions()
	}
}

// inheritGeneration returns set with the restart token and the generation of before, incremented if the spec changed. before may be nil.
func inheritGeneration(set, before *kruise.SidecarSet) *kruise.SidecarSet {
	out := *set
	out.Generation = 1
	if before != nil {
		out = *sidecarset.WithRestartToken(set, sidecarset.RestartToken(before))
		out.Generation = before.Generation
		if !apiequality.Semantic.DeepEqual(before.Spec, set.Spec) {
			out.Generation++
		}
	}
	return &out
}

// hasDeleted reports whether revisions of a deleted set remain.
func (s *sidecars) hasDeleted() bool { return len(s.histories) > len(s.active) }

// trimRevisions drops unused revisions.
func (s *sidecars) trimRevisions() {
	if len(s.histories) == 0 {
		return
	}
	var all []pod.Sidecars
	for _, e := range s.pods.entries {
		if e.active != nil {
			all = append(all, e.active.sidecars)
		}
	}
	used := sidecarset.RevisionsInUse(all)
	for name, h := range s.histories {
		if s.find(name) != nil {
			h = h.Trim(used)
		} else {
			known := s.pods.runtimeListed && s.sources.allSynced()
			h = slices.DeleteFunc(slices.Clone(h), func(r sidecarset.Revision) bool { return known && !used[r.Name] })
		}
		s.histories[name] = h
		if len(h) == 0 {
			delete(s.histories, name)
		}
	}
	s.revisions, s.dirty = sidecarset.IndexRevisions(s.histories), true
	maps.DeleteFunc(s.blockedSince, func(revision string, _ pod.Timestamp) bool {
		set := s.revisions[revision]
		return set == nil || s.latestRevisionName(set.Name) != revision
	})
}

// latestRevisionName returns the name of a set's newest revision.
func (s *sidecars) latestRevisionName(set string) string {
	latest, _ := s.histories[set].Latest()
	return latest.Name
}

// save returns the unsaved changes, or nil. A pod must never use a revision that a restarted agent would not find.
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
	if s.hotUpgradeVersions.requested > s.hotUpgradeVersions.reserved {
		save.HotUpgradeVersion = s.hotUpgradeVersions.requested
	}
	if len(save.Put)+len(save.Drop) == 0 && save.HotUpgradeVersion == 0 {
		s.dirty, s.saveErr = false, nil
		return nil
	}
	s.saving = want
	return save
}

// finishSave records the result of save.
func (s *sidecars) finishSave(err error) {
	if s.saveErr = err; err == nil {
		s.saved, s.dirty, s.hotUpgradeVersions.reserved = s.saving, false, max(s.hotUpgradeVersions.reserved, s.hotUpgradeVersions.requested)
	}
	s.saving = nil
}

// problems explains why sets are not active as declared.
func (s *sidecars) problems(refusals []sidecarset.Rejection) (out []objects.Problem) {
	for _, r := range refusals {
		suffix := ""
		if r.Kept {
			suffix = "; the previous version remains active"
		}
		for _, e := range r.Errors {
			origin := r.Set.Annotations[pod.OriginAnnotation]
			out = append(out, objects.Problem{
				Origin: origin, Object: types.NamespacedName{Name: r.Set.Name}, Kind: kruise.Kind, Field: e.Field, Reason: r.Reason,
				KeptLastGood: r.Kept,
				Message:      fmt.Sprintf("%s: cannot accept SidecarSet %s: %s%s", origin, r.Set.Name, e.Error(), suffix),
			})
		}
	}
	for _, set := range s.active {
		if err := s.histories[set.Name].CheckPinned(); err != nil {
			origin := set.Annotations[pod.OriginAnnotation]
			out = append(out, objects.Problem{
				Origin: origin, Object: types.NamespacedName{Name: set.Name}, Kind: kruise.Kind, Reason: "RevisionNotFound",
				Message: fmt.Sprintf("%s: SidecarSet %s cannot be injected into new pods: %v", origin, set.Name, err),
			})
		}
	}
	return out
}

// injectNewPod injects the matching sets into a new pod, and also returns the versions that it chose.
func (s *sidecars) injectNewPod(desired *corev1.Pod, now pod.Timestamp) (*corev1.Pod, pod.Sidecars, error) {
	injections, err := s.chooseRevisions(desired, now)
	if err != nil {
		return nil, nil, err
	}
	if len(injections) > 0 && s.saveErr != nil {
		return nil, nil, errors.New("the revisions of the SidecarSets cannot be stored")
	}
	out, err := s.inject(desired, injections)
	return out, injections, err
}

// chooseRevisions returns the sidecars that a new pod would get.
func (s *sidecars) chooseRevisions(desired *corev1.Pod, now pod.Timestamp) (pod.Sidecars, error) {
	var matching []*kruise.SidecarSet
	for _, set := range s.active {
		if sidecarset.Matches(set, desired, s.node.Namespaces) && !set.Spec.InjectionStrategy.Paused {
			matching = append(matching, set)
		}
	}
	var versions []sidecarset.Version
	for _, set := range sidecarset.PreferCanaries(matching) {
		v, err := s.histories[set.Name].RevisionForNewPod(desired)
		if err != nil {
			return nil, err
		}
		versions = append(versions, v)
	}
	return sidecarset.DeriveResourcesAndEnv(desired, sidecarset.NewInjections(versions, now), s.revisions), nil
}

// diffFromNewPod describes how the sidecars of a running pod differ from those of a new one, or returns "". It ignores
// differences that a SidecarSet rollout will resolve.
func (s *sidecars) diffFromNewPod(desired *corev1.Pod, injections, fresh pod.Sidecars) string {
	for _, name := range sets.List(sets.KeySet(injections).Union(sets.KeySet(fresh))) {
		running, had := injections[name]
		injected, willHave := fresh[name]
		switch {
		case !had:
			return "SidecarSet " + name + " is injected now"
		case !willHave:
			return "SidecarSet " + name + " is no longer injected"
		case running.Revision.Name != injected.Revision.Name &&
			!s.histories[name].WillUpdate(desired, s.revisions.Of(running.Revision)):
			return "a new pod gets another revision of SidecarSet " + name
		}
	}
	return ""
}

// inject returns the pod with the given sidecars, and validates the result.
func (s *sidecars) inject(desired *corev1.Pod, injections pod.Sidecars) (*corev1.Pod, error) {
	if len(injections) == 0 {
		return desired, nil
	}
	out, err := sidecarset.Inject(desired, injections, s.revisions)
	if err != nil {
		return nil, err
	}
	if errs := apis.Validate(apis.Default(out)); len(errs) > 0 {
		return nil, fmt.Errorf("cannot inject SidecarSets: the pod would not be valid: %w", errs.ToAggregate())
	}
	return out, nil
}

// renderUpdate returns the pod after an in-place update to the given spec and sidecars.
func (s *sidecars) renderUpdate(c *podInstance, desired *corev1.Pod, injections pod.Sidecars) (*corev1.Pod, error) {
	injected, err := s.inject(desired, injections)
	if err != nil {
		return nil, err
	}
	next := specdiff.Apply(c.pod, injected, c.pod.UID)
	c.keepDebugContainers(next)
	return s.node.bind(next), nil
}

// adopt is injectNewPod for an orphan: it injects only the matching sets whose containers exist.
func (s *sidecars) adopt(desired *corev1.Pod, o pod.Observation, now pod.Timestamp) (*corev1.Pod, pod.Sidecars, []Effect) {
	running := sidecarset.ContainerLookup(func(name string) (pod.Container, bool) {
		c, present := o.Latest(name)
		own, _ := pod.Find(&desired.Spec, name)
		return c, present && (own == nil || !pod.SameHash(c.Hash, pod.ContainerHash(own)))
	})
	var present []*kruise.SidecarSet
	for _, set := range s.active {
		if sidecarset.Matches(set, desired, s.node.Namespaces) && running.Has(set) {
			present = append(present, set)
		}
	}
	if len(present) == 0 {
		return desired, nil, nil
	}
	injections := pod.Sidecars{}
	for _, set := range sidecarset.PreferCanaries(present) {
		s.histories[set.Name], injections[set.Name] = s.histories[set.Name].Adopt(running, now)
	}
	s.revisions, s.dirty = sidecarset.IndexRevisions(s.histories), true
	injections = sidecarset.DeriveResourcesAndEnv(desired, injections, s.revisions)
	out, err := s.inject(desired, injections)
	if err != nil {
		message := "Adopted the running pod without its sidecars: " + err.Error()
		return desired, nil, []Effect{podEvent(desired, corev1.EventTypeWarning, reasonInjection, message)}
	}
	return out, injections, nil
}
