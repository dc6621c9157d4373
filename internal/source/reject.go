package source

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// This file rejects the whole content of an origin. invalid.go explains the steps.

// keptNamesMax is how many objects the message of a rejected origin names.
const keptNamesMax = 5

// reasonHeldBack is the reason of the problem that a valid PersistentVolume is part of rejected content.
const reasonHeldBack = "HeldBack"

// isShared reports whether unrelated origins may define an object, which therefore does not show that two origins are related.
func (s *lastGoodStore) isShared(object id) bool {
	return apis.IsShared(object.Kind, s.lastGood(object))
}

// rejectAll stores an origin whose whole content is rejected, and adds to its errors which objects stay in force.
func (s *lastGoodStore) rejectAll(name string, o *origin) {
	whatStays := o.describeKept()
	o.problems = slices.Clone(o.invalid.problems)
	for i := range o.problems {
		if p := &o.problems[i]; causesRejection(p) {
			object := id{Kind: p.Kind, NamespacedName: p.Object}
			p.KeptLastGood = s.lastGood(object) != nil || len(o.items) > 0 && !s.isNewVolume(object)
			p.HoldsOrigin = p.Reason != reasonHeldBack // that problem is a result of the rejection
			p.Message += whatStays
		}
	}
	s.put(name, o)
}

// causesRejection reports whether a problem is an error for which content is rejected. A duplicate is only left out, and the problem
// that counts the omitted errors is no error itself.
func causesRejection(p *objects.Problem) bool {
	return p.Reason != objects.ReasonDuplicate && p.Reason != reasonOmittedErrors && !p.IsInformational()
}

// describeKept returns the end of each error message of a rejected origin. It names the objects that stay in force although they have
// no error themselves.
func (o *origin) describeKept() string {
	const lastGoodStays = "; the last good version stays in force"
	if len(o.items) == 0 {
		return "; nothing in this manifest is applied"
	}
	var names []string
	for object := range o.items {
		if !o.invalid.broken.Has(object) {
			names = append(names, object.String())
		}
	}
	if len(names) == 0 {
		return lastGoodStays
	}
	slices.Sort(names)
	if excess := len(names) - keptNamesMax; excess > 0 {
		names = append(names[:keptNamesMax], fmt.Sprintf("and %d more", excess))
	}
	return lastGoodStays + " for the whole manifest, including " + strings.Join(names, ", ")
}

// heldBack returns [objects.Set.HeldBack].
func (s *lastGoodStore) heldBack() map[objects.Ref]string {
	byObject := map[objects.Ref]string{}
	for _, name := range slices.Sorted(maps.Keys(s.withProblems)) {
		if c := s.withProblems[name].invalid; c != nil {
			for object := range c.named {
				if kindFamily(object.Kind) == apis.KindPod && len(s.definedIn[object]) == 0 && s.hookOwners[object] == "" {
					byObject[objects.Ref(object)] = name
				}
			}
		}
	}
	return byObject
}

// rejectedVolumes returns a problem for each new PersistentVolume of rejected content. Without that problem, the volume's claim
// would bind to an empty local directory instead of staying pending.
func (s *lastGoodStore) rejectedVolumes(name string, items []item) (out []objects.Problem) {
	for _, it := range items {
		if s.isNewVolume(it.id) {
			out = append(out, objects.Problem{
				Origin: name, Line: it.line, Object: it.NamespacedName, Kind: it.Kind, Reason: reasonHeldBack,
				Message: fmt.Sprintf("%s: %s waits until the manifest is corrected", name, it.id),
			})
		}
	}
	return out
}

// isNewVolume reports whether an object is a PersistentVolume that has no version in force.
func (s *lastGoodStore) isNewVolume(object id) bool {
	return object.Kind == apis.KindPersistentVolume && s.lastGood(object) == nil
}
