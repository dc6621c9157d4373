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

// Revision is a version of a set that is kept: what it puts into pods (2.12).
type Revision struct {
	Failure

	Name string `json:"name"`
	// Number orders the revisions of a set, the newest last. One that is taken up again
	// gets a new number.
	Number        int64     `json:"number"`
	CustomVersion string    `json:"customVersion,omitempty"`
	Created       time.Time `json:"created"`
	// Set is the set with its defaults, as it last was with this revision.
	Set *kruise.SidecarSet `json:"set"`
}

// Failure is what is remembered while the newest revision has failed and no pod has proven it.
type Failure struct {
	// Fallback is the revision that new pods get instead.
	Fallback string `json:"fallback,omitempty"`
	// FailedValues lists the failed combinations of this revision with a configuration.
	FailedValues []string `json:"failedValues,omitempty"`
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

// nameHashLength is how much of the hash is in the name of a revision.
const nameHashLength = 10

// revisionName is that of the version that a set is in.
func revisionName(s *kruise.SidecarSet) string {
	text := kruise.Encode(kruise.Spec{
		Volumes: s.Spec.Volumes, Containers: s.Spec.Containers, InitContainers: s.Spec.InitContainers,
		ImagePullSecrets: s.Spec.ImagePullSecrets, PatchPodMetadata: s.Spec.PatchPodMetadata,
	})
	// What the empty slots have beside that is injected, too.
	sum := sha256.Sum256(append(text, s.Annotations[kruise.AnnotationEmptySlot]+RestartToken(s)...))
	return s.Name + "-" + rand.SafeEncodeString(hex.EncodeToString(sum[:]))[:nameHashLength]
}

// Revise returns the history with the version that a set is in as the newest. An older
// equal one is taken up again.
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

// Trim drops the oldest revisions beyond the limit of the set: never the newest one, nor
// one that a pod has or that new pods are to get.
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

// pinned returns the revision that an injection strategy names, nil when it names none.
func (h History) pinned(r *kruise.InjectionRevision) (*Revision, error) {
	switch {
	case r == nil:
		return nil, nil //nolint:nilnil // there is none, and that is no error
	case r.RevisionName != nil:
		if at := slices.IndexFunc(h, func(v Revision) bool { return v.Name == *r.RevisionName }); at >= 0 {
			return &h[at], nil
		}
		return nil, fmt.Errorf("spec.injectionStrategy.revision.revisionName: there is no revision %q; there are %s", *r.RevisionName, h.names())
	case r.CustomVersion != nil:
		for i := range slices.Backward(h) {
			if h[i].CustomVersion == *r.CustomVersion {
				return &h[i], nil
			}
		}
		return nil, fmt.Errorf("spec.injectionStrategy.revision.customVersion: there is no revision of version %q", *r.CustomVersion)
	}
	return nil, nil //nolint:nilnil // validation has refused it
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
	for _, name := range upgradable(s) {
		c := kruise.FindContainer(s, name)
		out = append(out, c.Image)
		if c.UpgradeStrategy.UpgradeType == kruise.HotUpgrade {
			out = append(out, c.UpgradeStrategy.HotUpgradeEmptyImage)
		}
	}
	return out
}

// CheckPinned returns why new pods cannot get the revision that the newest version of
// the set names, nil when they can.
func (h History) CheckPinned() error {
	latest, ok := h.Latest()
	if !ok {
		return nil
	}
	_, err := h.pinned(latest.Set.Spec.InjectionStrategy.Revision)
	return err
}

// Choose returns the version that a new pod gets (2.7). Which pods get the newest one
// where a part of them is to is decided by their names, so that it is the same at each
// try.
func (h History) Choose(p *corev1.Pod) (Version, error) {
	latest, ok := h.Latest()
	if !ok {
		return Version{}, fmt.Errorf("it has no revision")
	}
	newest := h.newestUsable()
	pinned, err := h.pinned(latest.Set.Spec.InjectionStrategy.Revision)
	switch {
	case err != nil:
		return Version{}, fmt.Errorf("cannot inject SidecarSet %s: %w", latest.Set.Name, err)
	case pinned == nil, !staysBehind(&latest.Set.Spec, p):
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

// Reaches reports whether the set's rollout is certain to bring a pod from the given version to the newest one.
func (h History) Reaches(p *corev1.Pod, from *kruise.SidecarSet) bool {
	latest, _ := h.Latest()
	u := &latest.Set.Spec.UpdateStrategy
	selected := u.Selector == nil || selects(u.Selector, labels.Set(p.Labels))
	return selected && latest.Fallback == "" && u.Type != kruise.NotUpdate && !u.Paused && Partition(u.Partition, 1) == 0 &&
		len(immutableChanges(from, latest.Set, kruise.ExtensionOf(latest.Set).Scope)) == 0
}

// staysBehind reports whether a pod gets the revision that is named.
func staysBehind(spec *kruise.Spec, p *corev1.Pod) bool {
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
	return portion(pod.KeyOf(p)) < percent
}

// portion is a number from 0 to 99 that depends on the name alone.
func portion(key types.NamespacedName) int {
	h := fnv.New32a()
	h.Write([]byte(key.String()))
	return int(h.Sum32() % 100)
}

// LibraryOf returns all revisions by their names.
func LibraryOf(histories map[string]History) Library {
	out := Library{}
	for _, h := range histories {
		for _, r := range h {
			out[r.Name] = r.Set
		}
	}
	return out
}

// Used returns the revisions that pods have.
func Used(all []pod.Sidecars) map[string]bool {
	out := map[string]bool{}
	for _, has := range all {
		for of := range maps.Values(has) {
			for _, name := range []string{of.Base, of.Revision, of.Good} {
				out[SetRevision(name)] = true
			}
			for _, s := range of.Hot {
				for _, name := range []string{s.Slot[0].Revision, s.Slot[1].Revision, s.Previous} {
					out[SetRevision(name)] = true
				}
			}
		}
	}
	delete(out, "")
	return out
}

// SortHistory orders revisions that were read from somewhere.
func SortHistory(h History) {
	sort.Slice(h, func(i, j int) bool { return h[i].Number < h[j].Number })
}
