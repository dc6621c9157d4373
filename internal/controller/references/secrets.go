package references

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod/values"
)

// checkSecret finds the keys that a Secret loses while a pod still requires them.
func (e edit) checkSecret(ref objects.Ref) (broken []objects.BrokenReference) {
	if !e.changes(ref) {
		return nil
	}
	old, _ := e.before.byRef[ref].(*corev1.Secret)
	next, _ := e.after.byRef[ref].(*corev1.Secret)
	lost := keysOf(old).Difference(keysOf(next))
	if len(lost) == 0 {
		return nil
	}
	for _, owner := range e.before.owners {
		if owner.Namespace != ref.Namespace || !e.needsReferences(owner) {
			continue
		}
		required := requiredKeys(e.podsBefore(owner)[0], ref.Name)
		for _, key := range requiredKeys(e.podsAfter(owner)[0], ref.Name) {
			if slices.Contains(required, key) && lost.Has(key) {
				broken = append(broken, objects.BrokenReference{
					From: owner, To: ref, Message: fmt.Sprintf("%s would lose the key %q, which %s requires", ref, key, owner),
				})
			}
		}
	}
	return broken
}

// checkRemovedValues warns of the ConfigMaps and Secrets that the edit removes, and that the pods of an object require.
func (e edit) checkRemovedValues(owner objects.Ref) (warnings []objects.BrokenReference) {
	o := e.after.byRef[owner]
	if !e.removesValues || !isOwner(o) {
		return nil
	}
	if !hasPods(o) || e.mayHaveFinished(owner) {
		return nil
	}
	for _, required := range values.Required(&e.podsAfter(owner)[0].Spec) {
		ref := owner
		ref.Kind, ref.Name = required.Kind, required.Name
		if e.removed[ref] {
			warnings = append(warnings, objects.BrokenReference{From: owner, To: ref, IsWarning: true, Message: fmt.Sprintf(
				"%s is deleted, but %s still requires it, and cannot start a container without it", ref, owner)})
		}
	}
	return warnings
}

func keysOf(s *corev1.Secret) sets.Set[string] {
	return sets.KeySet(s.Data).Union(sets.KeySet(s.StringData))
}

// requiredKeys returns the sorted keys of a Secret without which a pod cannot start.
func requiredKeys(p *corev1.Pod, secret string) (keys []string) {
	for _, name := range values.RequiredKeys(&p.Spec) {
		if owner, key, _ := values.SplitKeyName(name); owner == secret {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
