package release

import (
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// An application may move between the manifest directory and the manifest URL. Its unowned objects are in force as part of the old
// source, where they would hide the objects of the new source. So a delivery of one source can change the objects of the other.

func sourceOf(o objects.Object) string { return o.GetAnnotations()[pod.SourceAnnotation] }

// hides reports whether pods get an object in place of another source's object of the same name; see [objects.Cache].
func hides(o, other objects.Object) bool { return sourceOf(o) < sourceOf(other) }

// withoutHidden returns the installed objects that no unowned object hides. The data of a claim depends on the version that the pods
// have read, and not on a hidden version.
func withoutHidden(installed, unowned []objects.Object) []objects.Object {
	return slices.DeleteFunc(slices.Clone(installed), func(o objects.Object) bool {
		i := indexOf(unowned, o)
		return i >= 0 && hides(unowned[i], o)
	})
}

// withdraw records that an unowned object has left its source for another source.
func (s *Stage) withdraw(u Unowned) {
	s.preventReturn(u.Object)
	if src := s.sources[u.source()]; src != nil {
		src.withdrawn = append(src.withdrawn, u.Object)
	}
}

// handOver completes the moves of unowned objects between sources, and returns the new objects of each source that this changes. A
// source that gets an object precedes the source that loses it, so that the pods and the state file never lack the object.
func (s *Stage) handOver(now time.Time) (changed []objects.Set) {
	names := slices.Sorted(maps.Keys(s.sources))
	for _, name := range names {
		src := s.sources[name]
		if origins := s.originsWithForeignUnowned(name); len(origins) > 0 {
			before := contents(&src.inForce)
			s.recordReleases(s.newDelivery(&src.declared, before, origins, now))
			s.updateInForce(src, before, assumeWaiting)
			changed = append(changed, src.inForce)
		}
	}
	for _, name := range names {
		if src := s.sources[name]; len(src.withdrawn) > 0 {
			before := without(contents(&src.inForce), src.withdrawn) // or else step 5 might defer their removal
			src.withdrawn = nil
			s.updateInForce(src, before, assumeWaiting)
			changed = append(changed, src.inForce)
		}
	}
	return changed
}

// originsWithForeignUnowned returns the origins of a source that have an object with the name of another source's unowned object.
// That happens if an application arrives in its new source before it is removed from the old source.
func (s *Stage) originsWithForeignUnowned(source string) sets.Set[string] {
	origins, src := sets.New[string](), s.sources[source]
	for _, u := range s.unowned {
		if u.source() == source {
			continue
		}
		if i := indexOf(src.inForce.Objects, u.Object); i >= 0 && indexOf(src.withdrawn, u.Object) < 0 {
			origins.Insert(pod.Origin(src.inForce.Objects[i]))
		}
	}
	return origins
}
