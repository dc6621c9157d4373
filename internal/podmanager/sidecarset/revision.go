package sidecarset

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/rand"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Revision is a stored version of the fields that a set injects, like a ControllerRevision.
type Revision struct {
	Failure

	Name string `json:"name"`
	// Number orders the revisions of a set. A reused revision gets a new, highest number.
	Number        int64     `json:"number"`
	CustomVersion string    `json:"customVersion,omitempty"`
	Created       time.Time `json:"created"`
	// Set is the last defaulted SidecarSet that had this revision.
	Set *kruise.SidecarSet `json:"set"`
}

// Failure is stored while the latest revision has failed and no pod has become ready with it.
type Failure struct {
	// Fallback is the revision that new pods get instead.
	Fallback string `json:"fallback,omitempty"`
	// FailedConfigs lists the failed combinations of this revision with a configuration.
	FailedConfigs []string `json:"failedValues,omitempty"`
}

// History is the revisions of a set, the newest last.
type History []Revision

// Latest returns the newest revision.
func (h History) Latest() (Revision, bool) {
	if len(h) == 0 {
		return Revision{}, false
	}
	return h[len(h)-1], true
}

// nameHashLength is the length of the hash suffix in a revision name.
const nameHashLength = 10

// revisionName derives a revision name from the fields that a set injects.
func revisionName(s *kruise.SidecarSet) string {
	text := kruise.Encode(kruise.Spec{
		Volumes: s.Spec.Volumes, Containers: s.Spec.Containers, InitContainers: s.Spec.InitContainers,
		ImagePullSecrets: s.Spec.ImagePullSecrets, PatchPodMetadata: s.Spec.PatchPodMetadata,
	})
	// The overrides for empty hot-upgrade slots and the restart token are injected too.
	sum := sha256.Sum256(append(text, s.Annotations[kruise.AnnotationStandbyOverrides]+RestartToken(s)...))
	return s.Name + "-" + rand.SafeEncodeString(hex.EncodeToString(sum[:]))[:nameHashLength]
}

// Revise returns the history with s as its latest revision. An equal older revision is reused.
func (h History) Revise(s *kruise.SidecarSet, now time.Time) History {
	name := revisionName(s)
	next := Revision{Name: name, Number: 1, CustomVersion: s.Spec.CustomVersion, Created: now, Set: s}
	out := slices.Clone(h)
	if at := slices.IndexFunc(out, func(r Revision) bool { return r.Name == name }); at >= 0 {
		next.Created = out[at].Created
		if at == len(out)-1 {
			next.Number, next.Failure = out[at].Number, out[at].Failure
			out[at] = next
			return out
		}
		out = slices.Delete(out, at, at+1)
	}
	if last, ok := h.Latest(); ok {
		next.Number = last.Number + 1
	}
	return append(out, next)
}

// Trim drops the oldest revisions beyond revisionHistoryLimit, except the latest, those in use and those that new pods
// can get.
func (h History) Trim(used map[string]bool) History {
	latest, ok := h.Latest()
	if !ok {
		return h
	}
	limit := kruise.HistoryDefault
	if n := latest.Set.Spec.RevisionHistoryLimit; n != nil {
		limit = max(int(*n), 1)
	}
	pinned := ""
	if r, err := h.pinned(latest.Set.Spec.InjectionStrategy.Revision); err == nil && r != nil {
		pinned = r.Name
	}
	excess := len(h) - limit
	return slices.DeleteFunc(slices.Clone(h), func(r Revision) bool {
		if excess <= 0 || r.Name == latest.Name || r.Name == latest.Fallback || r.Name == pinned || used[r.Name] {
			return false
		}
		excess--
		return true
	})
}

// pinned returns the revision that an injection strategy names, or nil.
func (h History) pinned(r *kruise.InjectionRevision) (*Revision, error) {
	switch {
	case r == nil:
		return nil, nil //nolint:nilnil // pinning is optional
	case r.RevisionName != nil:
		if at := slices.IndexFunc(h, func(v Revision) bool { return v.Name == *r.RevisionName }); at >= 0 {
			return &h[at], nil
		}
		return nil, fmt.Errorf("spec.injectionStrategy.revision.revisionName: revision %q not found; use one of %s", *r.RevisionName, h.names())
	case r.CustomVersion != nil:
		for i := range slices.Backward(h) {
			if h[i].CustomVersion == *r.CustomVersion {
				return &h[i], nil
			}
		}
		return nil, fmt.Errorf("spec.injectionStrategy.revision.customVersion: no revision has version %q", *r.CustomVersion)
	}
	return nil, nil //nolint:nilnil // rejected by validation
}

func (h History) names() string {
	var names []string
	for _, r := range h {
		names = append(names, r.Name)
	}
	return strings.Join(names, ", ")
}

// Images returns the images of the long-running containers of a set.
func Images(s *kruise.SidecarSet) []string {
	var out []string
	for _, name := range longRunningNames(s) {
		c := kruise.FindContainer(s, name)
		out = append(out, c.Image)
		if c.UpgradeStrategy.UpgradeType == kruise.HotUpgrade {
			out = append(out, c.UpgradeStrategy.HotUpgradeEmptyImage)
		}
	}
	return out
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

// RevisionForNewPod returns the revision to inject into a new pod. A percentage partition splits pods by a hash of their names, so
// that every attempt has the same result.
func (h History) RevisionForNewPod(p *corev1.Pod) (Version, error) {
	latest, ok := h.Latest()
	if !ok {
		return Version{}, fmt.Errorf("the SidecarSet has no revision")
	}
	newest := h.newestUsable()
	pinned, err := h.pinned(latest.Set.Spec.InjectionStrategy.Revision)
	switch {
	case err != nil:
		return Version{}, fmt.Errorf("cannot inject SidecarSet %s: %w", latest.Set.Name, err)
	case pinned == nil, !getsPinned(&latest.Set.Spec, p):
		return Version{Set: newest.Set, Revision: newest.Name}, nil
	}
	return Version{Set: pinned.Set, Revision: pinned.Name}, nil
}

// newestUsable returns the newest revision, or its fallback. The history must not be empty.
func (h History) newestUsable() Revision {
	latest := h[len(h)-1]
	if at := slices.IndexFunc(h, func(r Revision) bool { return r.Name == latest.Fallback }); at >= 0 {
		return h[at]
	}
	return latest
}

// WillUpdate reports whether the set's rollout is certain to bring a pod from the given version to the newest one.
func (h History) WillUpdate(p *corev1.Pod, from *kruise.SidecarSet) bool {
	latest, _ := h.Latest()
	u := &latest.Set.Spec.UpdateStrategy
	selected := u.Selector == nil || selects(u.Selector, labels.Set(p.Labels))
	return selected && latest.Fallback == "" && u.Type != kruise.NotUpdate && !u.Paused && Partition(u.Partition, 1) == 0 &&
		len(immutableChanges(from, latest.Set, kruise.ExtensionOf(latest.Set).Scope)) == 0
}

// getsPinned reports whether a new pod gets the pinned revision instead of the latest.
func getsPinned(spec *kruise.Spec, p *corev1.Pod) bool {
	u := &spec.UpdateStrategy
	if u.Paused || spec.InjectionStrategy.Revision.Policy != kruise.RevisionPartial {
		return true
	}
	if u.Selector != nil {
		return !selects(u.Selector, labels.Set(p.Labels))
	}
	if u.Partition == nil || u.Partition.Type != intstr.String {
		return false
	}
	percent, _ := percentOf(*u.Partition)
	return bucket(pod.KeyOf(p)) < percent
}

// bucket hashes a pod name to a number from 0 to 99.
func bucket(key types.NamespacedName) int {
	h := fnv.New32a()
	h.Write([]byte(key.String()))
	return int(h.Sum32() % 100)
}

// IndexRevisions returns all revisions by their names.
func IndexRevisions(histories map[string]History) RevisionIndex {
	out := RevisionIndex{}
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
			for _, name := range []string{inj.Base, inj.Revision, inj.LastReadyRevision} {
				out[WithoutConfigHashes(name)] = true
			}
			for _, s := range inj.HotUpgrades {
				for _, name := range []string{s.Slot[0].Revision, s.Slot[1].Revision, s.Previous} {
					out[WithoutConfigHashes(name)] = true
				}
			}
		}
	}
	delete(out, "")
	return out
}

// SortHistory sorts loaded revisions by number.
func SortHistory(h History) {
	sort.Slice(h, func(i, j int) bool { return h[i].Number < h[j].Number })
}
