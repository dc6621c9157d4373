package sidecarset

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// Revision is a stored version of the fields that a set injects, like a ControllerRevision.
type Revision struct {
	// Groups records, for each group of pods, which revision is good and whether the latest revision has failed. It is set only in
	// the latest revision, and moves to the next revision when the set is edited.
	Groups Groups `json:"groups,omitempty"`
	// Fallback and FailedConfigs are how earlier nodelet versions, which had no Groups, stored a failure. They are only read.
	// Fallback names the revision that new pods got instead of this failed revision.
	// FailedConfigs lists the combinations of revision and configuration that had failed.
	Fallback      string                `json:"fallback,omitempty"`
	FailedConfigs []pod.SidecarRevision `json:"failedValues,omitempty"`

	Name string `json:"name"`
	// Number orders the revisions of a set. A reused revision gets a new, highest number.
	Number        int64     `json:"number"`
	CustomVersion string    `json:"customVersion,omitempty"`
	Created       time.Time `json:"created"`
	// Set is the most recent SidecarSet, with its defaults applied, that had this revision.
	Set *kruise.SidecarSet `json:"set"`
}

// Version returns the revision in the form that is injected.
func (r Revision) Version() injection.Version {
	return injection.Version{Set: r.Set, Revision: r.Name, CustomVersion: r.CustomVersion}
}

// desired returns the revision as the desired revision for package revision. values holds the ConfigMap and Secret values that
// its containers read.
func (r Revision) desired(values pod.Inputs) revision.Desired {
	return revision.Desired{Template: r.Name, Values: values, Configuration: injection.ConfigurationHash(r.Set)}
}

// History holds the revisions of a set, with the newest revision last.
type History []Revision

// Latest returns the newest revision.
func (h History) Latest() (Revision, bool) {
	if len(h) == 0 {
		return Revision{}, false
	}
	return h[len(h)-1], true
}

// index returns the position of the named revision, or -1.
func (h History) index(name string) int {
	return slices.IndexFunc(h, func(r Revision) bool { return r.Name == name })
}

// Revise returns the history with set as its latest revision. If the history already has an equal revision, that revision is
// reused and moves to the end.
func (h History) Revise(set *kruise.SidecarSet, now pod.Timestamp) History {
	name := injection.RevisionName(set)
	next := Revision{Name: name, Number: 1, CustomVersion: set.Spec.CustomVersion, Created: now.Wall, Set: set}
	out := slices.Clone(h)
	if at := h.index(name); at >= 0 {
		next.Created = out[at].Created
		// An edit that changes no injected field, such as an edit of the strategy, keeps the latest revision. It therefore does
		// not retry a revision that has failed.
		if at == len(out)-1 {
			out[at].CustomVersion, out[at].Set = next.CustomVersion, set
			return out
		}
		out = slices.Delete(out, at, at+1)
	}
	if last, ok := h.Latest(); ok {
		next.Number = last.Number + 1
		next.Groups = last.Groups.declare(next, now)
		out[len(out)-1].Groups = nil
	}
	return append(out, next)
}

// Trim drops the oldest revisions that exceed revisionHistoryLimit. It always keeps the latest revision, the revisions in used,
// and the revisions that new pods can get.
func (h History) Trim(used map[string]bool) History {
	latest, ok := h.Latest()
	if !ok {
		return h
	}
	limit := kruise.HistoryDefault
	if n := latest.Set.Spec.RevisionHistoryLimit; n != nil {
		limit = max(int(*n), 1)
	}
	forNewPods := []string{latest.Name, latest.Fallback}
	if pinned, err := h.pinned(latest.Set.Spec.InjectionStrategy.Revision); err == nil && pinned != nil {
		forNewPods = append(forNewPods, pinned.Name)
	}
	excess := len(h) - limit
	return slices.DeleteFunc(slices.Clone(h), func(r Revision) bool {
		if excess <= 0 || used[r.Name] || slices.Contains(forNewPods, r.Name) || h.isGood(r.Name) {
			return false
		}
		excess--
		return true
	})
}

// pinned returns the revision that an injection strategy names, or nil.
func (h History) pinned(r *kruise.InjectionRevision) (*Revision, error) {
	if r == nil {
		return nil, nil
	}
	switch at, err := injection.FindPinned(r, h.Versions()); {
	case err != nil:
		return nil, err
	case at < 0:
		return nil, nil
	default:
		return &h[at], nil
	}
}

// Versions returns the revisions in the form that is injected.
func (h History) Versions() (versions []injection.Version) {
	for _, r := range h {
		versions = append(versions, r.Version())
	}
	return versions
}

// IsPlainRestart reports whether the latest revision is the good revision of a group with another restart request.
func (h History) IsPlainRestart(group *revision.ReleaseState) bool {
	good, latest := h.index(group.LastGood().Template), len(h)-1
	if good < 0 || good == latest {
		return false
	}
	return injection.RevisionName(injection.WithRestartToken(h[good].Set, injection.RestartToken(h[latest].Set))) == h[latest].Name
}

// CheckPinned returns an error if the injection strategy names a revision that does not exist.
func (h History) CheckPinned() error {
	latest, ok := h.Latest()
	if !ok {
		return nil
	}
	_, err := h.pinned(latest.Set.Spec.InjectionStrategy.Revision)
	return err
}

// RevisionForNewPod returns the revision to inject into a new pod. If the partition is a percentage, a hash of the pod's name
// decides whether the pod gets the pinned revision, so that every attempt to create the pod has the same result. release is the
// workload's release that the pod does not get yet, and may be nil.
func (h History) RevisionForNewPod(p *corev1.Pod, release *Release) (injection.Version, error) {
	latest, ok := h.Latest()
	if !ok {
		return injection.Version{}, fmt.Errorf("the SidecarSet has no revision")
	}
	newest := h.newestUsable(p, release)
	pinned, err := h.pinned(latest.Set.Spec.InjectionStrategy.Revision)
	switch {
	case err != nil:
		return injection.Version{}, fmt.Errorf("cannot inject SidecarSet %s: %w", latest.Set.Name, err)
	case pinned == nil, !getsPinned(&latest.Set.Spec, p):
		return newest.Version(), nil
	}
	return pinned.Version(), nil
}

// newestUsable returns the revision that the rollout would give to a new pod. The history must not be empty.
func (h History) newestUsable(p *corev1.Pod, release *Release) Revision {
	latest := h[len(h)-1]
	group := latest.Groups.releaseStateFor(p)
	if h.progress(release, &group, p.Name) == revision.Pending {
		return h.choose(p, revision.Pending)
	}
	return h.choose(p, latest.Groups.progress(&group, latest.Name))
}

// choose returns the revision that package revision chooses for a new pod: the last good revision of the pod's group, or the
// latest revision. The history must not be empty.
func (h History) choose(p *corev1.Pod, progress revision.Progress) Revision {
	latest := h[len(h)-1]
	group := latest.Groups.releaseStateFor(p)
	if at := h.index(group.LastGood().Template); at >= 0 && group.ActionFor(p.Name, "", progress).From == revision.UseGood {
		return h[at]
	}
	return latest
}

// isGood reports whether the named revision is a good revision or the candidate in some group, so that a rollback may need it.
func (h History) isGood(name string) bool {
	for _, group := range h[len(h)-1].Groups {
		if group.IsProven(name) {
			return true
		}
	}
	return false
}

// WillUpdate reports whether the set's rollout is certain to update a pod from the given version of the set to the latest
// revision.
func (h History) WillUpdate(p *corev1.Pod, from *kruise.SidecarSet, release *Release) bool {
	latest, _ := h.Latest()
	strategy := &latest.Set.Spec.UpdateStrategy
	switch {
	case strategy.Type == kruise.NotUpdate, strategy.Paused, h.newestUsable(p, release).Name != latest.Name: // the rollout is not running
		return false
	case !inRollout(strategy, p.Labels), Partition(strategy.Partition, 1) > 0: // the rollout may skip this pod
		return false
	}
	return len(immutableChanges(from, latest.Set, kruise.ExtensionOf(latest.Set).Scope)) == 0
}

// getsPinned reports whether a new pod gets the pinned revision instead of the latest.
func getsPinned(spec *kruise.Spec, p *corev1.Pod) bool {
	strategy := &spec.UpdateStrategy
	if strategy.Paused || spec.InjectionStrategy.Revision.Policy != kruise.RevisionPartial {
		return true
	}
	if strategy.Selector != nil {
		return !injection.Selects(strategy.Selector, labels.Set(p.Labels))
	}
	if strategy.Partition == nil || strategy.Partition.Type != intstr.String {
		return false
	}
	percent, _ := percentOf(*strategy.Partition)
	return bucket(pod.KeyOf(p)) < percent
}

// bucket hashes a pod name to a number from 0 to 99.
func bucket(key types.NamespacedName) int {
	h := fnv.New32a()
	h.Write([]byte(key.String()))
	return int(h.Sum32() % 100)
}

// IndexRevisions returns all revisions by their names.
func IndexRevisions(histories map[string]History) injection.RevisionIndex {
	out := injection.RevisionIndex{}
	for _, h := range histories {
		for _, r := range h {
			out[r.Name] = r.Set
		}
	}
	return out
}

// RevisionsInUse returns the revisions that pods run or can roll back to.
func RevisionsInUse(all []pod.Sidecars) map[string]bool {
	out := map[string]bool{}
	for _, sidecars := range all {
		for inj := range maps.Values(sidecars) {
			out[inj.Base.Name] = true
			out[inj.Revision.Name] = true
			out[inj.LastReadyRevision.Name] = true
			for _, slots := range inj.HotUpgrades {
				out[slots.Slot[0].Revision.Name] = true
				out[slots.Slot[1].Revision.Name] = true
				out[slots.PreviousRevision.Name] = true
			}
		}
	}
	delete(out, "")
	return out
}

// SortHistory sorts loaded revisions by number.
func SortHistory(h History) {
	slices.SortFunc(h, func(a, b Revision) int { return cmp.Compare(a.Number, b.Number) })
}
