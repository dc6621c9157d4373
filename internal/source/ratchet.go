package source

import (
	"fmt"
	"slices"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
)

// Earlier nodelet versions accepted invalid Ingresses and NetworkPolicies, and Services with the annotation for source ranges. Such an
// object must not block the releases of its file after an upgrade, so these checks are ratcheted, as in Kubernetes: they reject a new
// value, and only warn about a value that the version in force has, or that an undo restores. The agent treats the address of a
// LoadBalancer differently; see balancers.go.

// RestoredMark begins a manifest that an undo has restored although it fails a ratcheted check. The agent cannot tell an undo from
// another edit, and no longer has the version that it restores.
const RestoredMark = "# Restored by nodelet rollout undo, with values that only an earlier nodelet accepted.\n"

// Ratcheted is an object that fails a ratcheted check.
type Ratcheted struct {
	// Object is nil if it cannot be stored. No version of nodelet has installed such an object, so its errors are never tolerated.
	Object objects.Object
	Errors []objects.Problem

	id id
	// choosesAddress means that the errors are those of [apis.CheckBalancerAddress].
	choosesAddress bool
}

// Judge divides the errors into those that reject the object, and warnings for the tolerated ones. installed is the version in force,
// or nil. For an undo, it is the object itself.
func (r Ratcheted) Judge(installed objects.Object, joinsCluster bool) (errs, warnings []objects.Problem) {
	if r.choosesAddress && joinsCluster {
		return nil, ignoredBalancerIP(r.Errors)
	}
	if r.Object == nil || installed == nil {
		return r.Errors, nil
	}
	tolerates := apis.ToleranceOf(installed, r.Object)
	for _, p := range r.Errors {
		if tolerates(p.Field, p.Reason) {
			p.Reason, p.Message = apis.ReasonMalformed, p.Message+toleratedSuffix
			warnings = append(warnings, p)
		} else {
			errs = append(errs, p)
		}
	}
	return errs, warnings
}

// toleratedSuffix ends the warning about a value that would be refused if it were new.
const toleratedSuffix = "; this is tolerated only because the value has been installed before"

// checkRatcheted applies the ratcheted checks to an object of a kind that nodelet runs.
func (p *parsedManifest) checkRatcheted(origin string, it item, d apis.Document) {
	withLines := func(errs []apis.Error) []apis.Error {
		for i := range errs {
			errs[i].Line = d.LineOf(errs[i].Field)
		}
		return errs
	}
	if errs := apis.CheckSourceRangesAnnotation(d.Object); len(errs) > 0 {
		p.ratcheted = append(p.ratcheted, newRatcheted(origin, it, it.Kind, withLines(errs)))
	}
	if errs := apis.CheckBalancerAddress(d.Object); len(errs) > 0 {
		r := newRatcheted(origin, it, it.Kind, withLines(errs))
		r.choosesAddress = true
		p.ratcheted = append(p.ratcheted, r)
	}
}

// newRatcheted describes the errors of a ratcheted check. kind is spelled as in the manifest.
func newRatcheted(origin string, it item, kind string, errs []apis.Error) Ratcheted {
	r := Ratcheted{id: it.id}
	r.Object, _ = it.value.(objects.Object)
	for _, e := range errs[:min(len(errs), problemsMax)] {
		detail := e.Detail
		if e.Field != "" {
			detail = e.Field + ": " + detail
		}
		r.Errors = append(r.Errors, objects.Problem{
			Origin: origin, Line: e.Line, Object: it.NamespacedName, Kind: kind, Field: e.Field, Reason: e.Reason,
			Message: printable.Line(fmt.Sprintf("%s: %s at line %d is invalid: %s",
				origin, id{Kind: kind, NamespacedName: it.NamespacedName}, e.Line, detail)),
		})
	}
	return r
}

// rejectChanged reports the objects that fail a ratcheted check. It marks those with a new invalid value as broken.
func (s *lastGoodStore) rejectChanged(content *parsedManifest) {
	for _, r := range content.ratcheted {
		if r.choosesAddress {
			s.unpublishChanged(content, r)
			continue
		}
		installed := r.Object
		if r.Object != nil && !content.isRestored {
			installed = s.installedVersion(id(objects.RefOf(r.Object)))
		}
		errs, warnings := r.Judge(installed, s.joinsCluster)
		content.report(slices.Concat(errs, warnings)...)
		if len(errs) > 0 {
			content.broken = append(content.broken, r.id)
		}
	}
}

// installedVersion returns the version of an object that is in force, or its version in a file that a delivery has just removed, or nil.
func (s *lastGoodStore) installedVersion(i id) objects.Object {
	value := s.lastGood(i)
	for _, f := range slices.Backward(s.vanished) {
		if value == nil {
			value = f.items[i].value
		}
	}
	o, _ := value.(objects.Object)
	return o
}
