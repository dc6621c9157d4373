package source

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/runtime"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// Earlier nodelet versions accepted invalid Ingresses, and Services with the annotation for source ranges. Such an object must not
// block the releases of its file after an upgrade, so these checks are ratcheted, as in Kubernetes: they reject a new or changed
// object, and only warn about an object that is unchanged from the version in force.

// ratchetedObject is an object that fails a ratcheted check. Its value is nil if it cannot be stored.
type ratchetedObject struct {
	item
	errors []objects.Problem
}

// addRatcheted records the errors of a ratcheted check. kind is spelled as in the manifest.
func (p *parsedManifest) addRatcheted(origin string, it item, kind string, errs []apis.Error) {
	r := ratchetedObject{item: it}
	for _, e := range errs[:min(len(errs), problemsMax)] {
		detail := e.Detail
		if e.Field != "" {
			detail = e.Field + ": " + detail
		}
		r.errors = append(r.errors, objects.Problem{
			Origin: origin, Line: e.Line, Object: it.NamespacedName, Kind: kind, Field: e.Field, Reason: e.Reason,
			Message: printable.Line(fmt.Sprintf("%s: %s at line %d is invalid: %s",
				origin, id{Kind: kind, NamespacedName: it.NamespacedName}, e.Line, detail)),
		})
	}
	if len(errs) > 0 {
		p.ratcheted = append(p.ratcheted, r)
	}
}

// Tolerated turns the error of a ratcheted check into the warning for an unchanged object.
func Tolerated(p objects.Problem) objects.Problem {
	p.Reason, p.Message = apis.ReasonMalformed, p.Message+"; this becomes an error when the object changes"
	return p
}

// rejectChanged reports the objects that fail a ratcheted check. It marks the new and changed ones as broken, and drops them.
func (s *lastGoodStore) rejectChanged(content *parsedManifest) {
	rejected := map[runtime.Object]bool{}
	for _, r := range content.ratcheted {
		if s.isUnchanged(r.value) {
			for _, p := range r.errors {
				content.report(Tolerated(p))
			}
			continue
		}
		content.broken, rejected[r.value] = append(content.broken, r.id), true
		content.report(r.errors...)
	}
	for _, items := range []*[]item{&content.items, &content.storedOnly, &content.upgradeHooks} {
		*items = slices.DeleteFunc(slices.Clone(*items), func(it item) bool { return rejected[it.value] })
	}
}

// isUnchanged reports whether an object equals its version in force, or its version in a file that a delivery has just removed.
func (s *lastGoodStore) isUnchanged(value runtime.Object) bool {
	o, ok := value.(objects.Object)
	if !ok {
		return false
	}
	i := id(objects.RefOf(o))
	before := s.lastGood(i)
	for _, f := range slices.Backward(s.vanished) {
		if before == nil {
			before = f.items[i].value
		}
	}
	old, ok := before.(objects.Object)
	return ok && apis.SameJSON(jsonWithoutOrigin(old), jsonWithoutOrigin(o))
}

func jsonWithoutOrigin(o objects.Object) []byte {
	annotations := maps.Clone(o.GetAnnotations())
	delete(annotations, pod.OriginAnnotation)
	o = objects.Copy(o)
	o.SetAnnotations(annotations)
	raw, _ := json.Marshal(o) // it was decoded from JSON
	return raw
}
