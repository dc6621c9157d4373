package source

import (
	"fmt"
	"maps"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// addUndecoded records an object for which Decode has an error, which may only say that nodelet does not run the kind.
func (p *parsedManifest) addUndecoded(source, origin string, e *apis.Error) {
	it := item{id: idOf(e), line: e.Line}
	if e.StoredOnly != nil {
		p.addStoredOnly(source, origin, e.StoredOnly, e.Line)
		it.value = e.StoredOnly
	}
	if len(e.NetworkingErrors) == 0 {
		p.reject(origin, e)
		return
	}
	if it.Kind = e.NetworkingErrors[0].Kind; it.Kind == apis.KindIngressClass {
		it.Namespace = ""
	}
	p.ratcheted = append(p.ratcheted, newRatcheted(origin, it, e.Kind, e.NetworkingErrors))
}

// addStoredOnly records an object that is stored and served, but not run. Within an origin the last copy counts, as with kubectl.
func (p *parsedManifest) addStoredOnly(source, origin string, o *apis.StoredOnlyObject, line int) {
	normalize(o, apis.KindOf(o), source, origin)
	if r, _ := apis.BuiltinResource(o.GroupKind()); r.ClusterScoped {
		o.Namespace = ""
	}
	p.storedOnly = append(p.storedOnly, item{id: id(objects.RefOf(o)), line: line, value: o})
}

// StoredOnlyConflict returns a warning if two copies of a stored-only object differ in more than metadata. Equal copies are
// common, because applications repeat ClusterRoles and CustomResourceDefinitions.
func StoredOnlyConflict(used, other *apis.StoredOnlyObject) []objects.Problem {
	if maps.EqualFunc(used.Fields, other.Fields, apis.SameJSON) {
		return nil
	}
	origin, i := other.Annotations[pod.OriginAnnotation], id{Kind: other.Kind, NamespacedName: pod.KeyOf(other)}
	return []objects.Problem{{Origin: origin, Reason: objects.ReasonOverridden, Message: fmt.Sprintf(
		"%s: %q differs from its copy in %s, and only the first one installed is used; remove one of them",
		origin, i, used.Annotations[pod.OriginAnnotation])}}
}
