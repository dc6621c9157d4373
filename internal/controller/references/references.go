// Package references finds the edits that disconnect a working application although no pod fails, so that no rollback would
// follow. It is pure, and judges only the pods that manifests would create.
//
// Rejecting a correct edit is a fault too, so every doubt counts in favour of the edit.
package references

import (
	"fmt"
	"slices"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// AllowAnnotation allows an edit to break a reference, if either end has it with the value "true".
const AllowAnnotation = "nodelet.dev/allow-broken-references"

// Broken returns the references that resolve among the objects before an edit, and no longer resolve after it although both
// ends are still declared. It also warns of a removed Service that an Ingress names. Only the first of several objects with
// one name counts.
func Broken(before, after []objects.Object) (broken []objects.BrokenReference) {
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
		}
		if ref.Kind == apis.KindIngress {
			found = append(found, e.checkRemovedBackends(ref)...)
		}
		for _, b := range found {
			if !e.allows(b.From) && !e.allows(b.To) {
				if !b.IsWarning {
					b.Message += fmt.Sprintf(`; if that is intended, give one of them the annotation %s: "true"`, AllowAnnotation)
				}
				broken = append(broken, b)
			}
		}
	}
	return slices.Compact(broken)
}

// edit has the objects before and after a change. Those that it removes are in neither, so a removal breaks nothing.
type edit struct {
	before, after *manifests
	// changedOwners are the workloads and Pods of before whose pods may differ now.
	changedOwners []objects.Ref
	removed       map[objects.Ref]bool
}

func newEdit(before, after []objects.Object) edit {
	e := edit{after: newManifests(after), removed: map[objects.Ref]bool{}}
	for _, o := range before {
		e.removed[objects.RefOf(o)] = e.after.byRef[objects.RefOf(o)] == nil
	}
	isRemoved := func(o objects.Object) bool { return e.removed[objects.RefOf(o)] }
	e.before = newManifests(slices.DeleteFunc(slices.Clone(before), isRemoved))
	e.changedOwners = e.before.owners
	if slices.Equal(e.before.sidecarSets, e.after.sidecarSets) {
		e.changedOwners = slices.DeleteFunc(slices.Clone(e.before.owners), func(ref objects.Ref) bool { return !e.changes(ref) })
	}
	return e
}

// changes compares pointers, which unchanged objects keep. It only spares work.
func (e edit) changes(ref objects.Ref) bool { return e.before.byRef[ref] != e.after.byRef[ref] }

func (e edit) allows(ref objects.Ref) bool {
	return !e.removed[ref] && e.after.byRef[ref].GetAnnotations()[AllowAnnotation] == "true"
}
