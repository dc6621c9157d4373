package controller

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// sidecars holds the SidecarSets and their revisions, chooses which sets each pod gets, and plans the sets' rollouts. In this
// package, a set is always a SidecarSet.
type sidecars struct {
	podView
	workloads *workloads

	active    []*kruise.SidecarSet // sorted by name
	recovered []*kruise.SidecarSet // loaded from the state file; each set counts as declared until its source has synced

	historyState
	stored             *storedCollection // revisions by name
	hotUpgradeVersions hotUpgradeVersions

	blocked         map[setPodKey]blockedUpdate
	blockedSince    map[string]pod.Timestamp     // by latest revision: since when some pod has been unable to get that revision
	startedRollouts map[string]string            // by set: the revision of the last RolloutStarted event
	completed       map[string]*completedRollout // by set
	wakeAt          pod.Timestamp                // deadline for the next rollout step
}

// historyState holds the revisions of the sets. Only editHistories may modify it.
type historyState struct {
	histories map[string]sidecarset.History // by set, including deleted sets that pods still use
	revisions injection.RevisionIndex       // all revisions in histories
}

func newSidecars(pods *podmanager.Manager, c *changes, w *workloads) *sidecars {
	return &sidecars{
		podView:         newPodView(pods, c),
		workloads:       w,
		histories:       map[string]sidecarset.History{},
		stored:          newStoredCollection(),
		blocked:         map[setPodKey]blockedUpdate{},
		blockedSince:    map[string]pod.Timestamp{},
		startedRollouts: map[string]string{},
		completed:       map[string]*completedRollout{},
	}
}

// find returns the named set if it is active, or nil.
func (s *sidecars) find(name string) *kruise.SidecarSet {
	at := slices.IndexFunc(s.active, func(o *kruise.SidecarSet) bool { return o.Name == name })
	if at < 0 {
		return nil
	}
	return s.active[at]
}

// syncSets activates the declared sets and records their revisions. It returns a problem for each error in a set that it
// rejects.
func (s *sidecars) syncSets(whitelist *corev1.ConfigMap, now pod.Timestamp) (out []podmanager.Effect, rejected []objects.Problem) {
	var desired []*kruise.SidecarSet
	for _, snapshot := range s.sources.Sorted() {
		desired = append(desired, snapshot.SidecarSets...)
	}
	for _, set := range s.recovered {
		if s.sources.AwaitsFirstSync(set.Annotations[pod.SourceAnnotation]) {
			desired = append(desired, set)
		}
	}
	accepted, rejections := injection.Resolve(s.active, desired, whitelist, func(set *kruise.SidecarSet) []injection.Version {
		if s.mayHaveLostPin(set) {
			return nil
		}
		return s.histories[set.Name].Revise(s.withState(set), now).Versions()
	})
	revised := map[string]sidecarset.History{}
	for i, set := range accepted {
		before, known := s.histories[set.Name].Latest()
		accepted[i] = s.withState(set)
		revised[set.Name] = s.histories[set.Name].Revise(accepted[i], now)
		latest, _ := revised[set.Name].Latest()
		if isNewRevision := !known || before.Number != latest.Number; isNewRevision {
			for _, message := range apis.SidecarSetNoEffectMessages(set) {
				out = append(out, sidecarSetEvent(set.Name, corev1.EventTypeNormal, "WithoutEffect", message))
			}
		}
	}
	s.active = accepted
	maps.DeleteFunc(s.startedRollouts, func(name, _ string) bool { return s.find(name) == nil })
	s.updateHistories(revised)
	return out, s.problems(rejections)
}

// mayHaveLostPin reports whether a set has already been in use although the revision that its injection strategy pins is missing
// from its history. That happens, for example, after the state file was lost. Such a set must not be rejected for the missing
// revision, because that would remove its sidecars from running pods, or prevent every update of those sidecars.
func (s *sidecars) mayHaveLostPin(set *kruise.SidecarSet) bool {
	history := s.histories[set.Name]
	if latest, known := history.Latest(); known {
		samePin := apiequality.Semantic.DeepEqual(latest.Set.Spec.InjectionStrategy.Revision, set.Spec.InjectionStrategy.Revision)
		return samePin && history.CheckPinned() != nil
	}
	return s.pods.AnyOrphan(func(o pod.Observation) bool { return sidecarset.ContainerLookup(o.Latest).Has(set) })
}

// withState returns a declared set together with the state that no manifest contains: the builds that replace its image tags,
// its restart token and its generation. That state comes from the set's latest revision.
func (s *sidecars) withState(set *kruise.SidecarSet) *kruise.SidecarSet {
	latest, _ := s.histories[set.Name].Latest()
	return inheritGeneration(sidecarset.WithBuildsOf(set, latest), latest.Set)
}

// restart gives a set a revision that recreates all its sidecars. This also retries a failed revision.
func (s *sidecars) restart(name, token string, now pod.Timestamp) {
	set := s.find(name)
	if set == nil {
		return
	}
	set = sidecarset.WithFollowed(set, sidecarset.FollowedOf(set).Restarted(apps.FollowsTags(set)))
	s.revise(injection.WithRestartToken(set, token), now)
}

// revise replaces an active set with a version that nodelet has derived itself, such as for a restart, and records that version
// as the latest revision.
func (s *sidecars) revise(set *kruise.SidecarSet, now pod.Timestamp) {
	s.active[slices.Index(s.active, s.find(set.Name))] = set
	s.updateHistories(map[string]sidecarset.History{set.Name: s.histories[set.Name].Revise(set, now)})
}

// inheritGeneration returns a copy of set with the restart token and the generation of before, which is the set's previous
// version. The generation is incremented if the spec has changed. If before is nil, the generation is 1.
func inheritGeneration(set, before *kruise.SidecarSet) *kruise.SidecarSet {
	out := *set
	out.Generation = 1
	if before != nil {
		out = *injection.WithRestartToken(set, injection.RestartToken(before))
		out.Generation = before.Generation
		if !apiequality.Semantic.DeepEqual(before.Spec, set.Spec) {
			out.Generation++
		}
	}
	return &out
}

// hasDeleted reports whether revisions of a deleted set remain.
func (s *sidecars) hasDeleted() bool { return len(s.histories) > len(s.active) }

// updateHistories replaces the histories of the sets in revised, and then trims the unused revisions from every history.
func (s *sidecars) updateHistories(revised map[string]sidecarset.History) {
	if len(s.histories)+len(revised) == 0 {
		return
	}
	var all []pod.Sidecars
	for _, e := range s.pods.Entries {
		if e.Active != nil {
			all = append(all, e.Active.Sidecars)
		}
	}
	used, required := sidecarset.RevisionsInUse(all), s.requiredSets()
	// The revisions of a missing set are kept until its deletion is certain. A source that has not synced yet may still declare the
	// set, and a pod that the runtime has not listed yet may still run it.
	deletionCertain := s.pods.RuntimeListed && s.sources.AllSynced()
	s.editHistories(func(state *historyState) {
		maps.Copy(state.histories, revised)
		for name, h := range state.histories {
			if s.find(name) != nil || required.Has(name) {
				h = h.Trim(used)
			} else {
				h = slices.DeleteFunc(slices.Clone(h), func(r sidecarset.Revision) bool { return deletionCertain && !used[r.Name] })
			}
			state.histories[name] = h
			if len(h) == 0 {
				delete(state.histories, name)
			}
		}
	})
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

// problems returns a problem for each error in a rejected set, and for each active set that pins a missing revision.
func (s *sidecars) problems(rejections []injection.Rejection) (out []objects.Problem) {
	for _, r := range rejections {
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
	for _, set := range s.active { // an earlier nodelet version may have activated a set that pins a missing revision
		if err := s.histories[set.Name].CheckPinned(); err != nil {
			origin := set.Annotations[pod.OriginAnnotation]
			out = append(out, objects.Problem{
				Origin: origin, Object: types.NamespacedName{Name: set.Name}, Kind: kruise.Kind, Reason: injection.RejectedPin,
				Message: fmt.Sprintf("%s: SidecarSet %s cannot be injected into new pods: %v", origin, set.Name, err),
			})
		}
	}
	return out
}
