// Package references finds the edits that disconnect a working application although no pod fails. An example is a Service whose
// new selector matches no pod. Because no pod fails, no rollback would follow such an edit. The package is pure: it examines the
// pods that the manifests would create, not the pods that run.
//
// Rejecting a correct edit is a fault too. If it is uncertain whether an edit breaks a reference, the edit is therefore accepted.
package references

import (
	"fmt"
	"slices"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// AllowAnnotation allows an edit to break a reference. It must have the value "true" on the referring object or on the referenced
// object. For a replaced claim, the new claim counts as the referenced object.
const AllowAnnotation = "nodelet.dev/allow-broken-references"

// Checker has the facts about the machine that the manifests do not show.
type Checker struct {
	// Directories returns the directories that the claims among some objects would use. It is called only for an edit that replaces a
	// claim.
	Directories func(all []objects.Object) claims.Directories
	// NamespaceLabels returns the setting of that name. It is called only for an edit of a NetworkPolicy.
	NamespaceLabels func() map[string]map[string]string
}

// Broken returns the references that resolve before an edit and no longer resolve after the edit, although both the referring and
// the referenced object are still declared, and the claims that the edit replaces with an empty volume. It also returns a warning
// for a removed Service that an Ingress still names, and for a removed ConfigMap or Secret that a pod still requires. If several
// objects have the same kind, namespace and name, only the first object counts.
func (c Checker) Broken(before, after []objects.Object) (broken []objects.BrokenReference) {
	e := newEdit(before, after)
	for _, ref := range e.after.refs {
		var found []objects.BrokenReference
		switch {
		case e.before.byRef[ref] == nil:
		case ref.Kind == apis.KindService:
			found = e.checkService(ref)
		case ref.Kind == apis.KindIngress:
			found = e.checkIngress(ref)
		case ref.Kind == apis.KindSecret:
			found = e.checkSecret(ref)
		case ref.Kind == apis.KindNetworkPolicy:
			found = c.checkPolicy(e, ref)
		}
		if ref.Kind == apis.KindIngress {
			found = append(found, e.checkRemovedBackends(ref)...)
		}
		found = append(found, e.checkRemovedValues(ref)...)
		for _, b := range found {
			if !e.allows(b.From) && !e.allows(b.To) {
				if !b.IsWarning {
					b.Message += fmt.Sprintf(`; if that is intended, give one of them the annotation %s: "true"`, AllowAnnotation)
				}
				broken = append(broken, b)
			}
		}
	}
	return append(slices.Compact(broken), c.checkClaims(e, before, after)...)
}

// edit has the objects before and after a change. The objects that the change removes are left out of before as well, so removing
// an object does not by itself count as breaking a reference.
type edit struct {
	before, after *manifests
	// changedOwners are the workloads and Pods that existed before the edit, and whose pods the edit may have changed.
	changedOwners []objects.Ref
	removed       map[objects.Ref]bool
	// removesValues means that the edit removes a ConfigMap or a Secret.
	removesValues bool
	// changesSidecars means that the edit may change the pods of an owner that it leaves as it is.
	changesSidecars bool
	// changedPods has the pods of changedOwners before the edit.
	changedPods, oldPods, newPods func() podIndex
}

func newEdit(before, after []objects.Object) edit {
	e := edit{after: newManifests(after), removed: map[objects.Ref]bool{}}
	for _, o := range before {
		ref := objects.RefOf(o)
		e.removed[ref] = e.after.byRef[ref] == nil
		hasValues := ref.Kind == objects.Secret || ref.Kind == objects.ConfigMap
		e.removesValues = e.removesValues || (e.removed[ref] && hasValues)
	}
	isRemoved := func(o objects.Object) bool { return e.removed[objects.RefOf(o)] }
	e.before = newManifests(slices.DeleteFunc(slices.Clone(before), isRemoved))
	e.changedOwners = e.before.owners
	e.changesSidecars = !slices.Equal(e.before.sidecarSets, e.after.sidecarSets)
	if !e.changesSidecars {
		e.changedOwners = slices.DeleteFunc(slices.Clone(e.before.owners), func(ref objects.Ref) bool { return !e.changes(ref) })
	}
	e.changedPods = indexLazily(e.changedOwners, e.podsBefore)
	e.oldPods, e.newPods = indexLazily(e.before.owners, e.podsBefore), indexLazily(e.after.owners, e.podsAfter)
	return e
}

// changes reports whether the edit may have changed an object. It compares pointers, because an unchanged object keeps its
// pointer. The result is only used to skip checks, so a false positive is harmless.
func (e edit) changes(ref objects.Ref) bool { return e.before.byRef[ref] != e.after.byRef[ref] }

func (e edit) allows(ref objects.Ref) bool {
	o := e.after.byRef[ref]
	return o != nil && o.GetAnnotations()[AllowAnnotation] == "true"
}
