package references

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/network/policies"
)

// checkPolicy finds a new selector that matches nothing, and takes the place of a selector that matched. A selector that is only added
// may be for an application that comes later, and a selector that is only removed is a decision.
func (c Checker) checkPolicy(e edit, ref objects.Ref) (broken []objects.BrokenReference) {
	if !e.changes(ref) {
		return nil
	}
	was, now := selectorsOf(e.before.byRef[ref]), selectorsOf(e.after.byRef[ref])
	gone := selectorsExcept(was, now)
	for _, added := range selectorsExcept(now, was) {
		if _, matches := c.matchOf(added, e.after, e.podsAfter); matches {
			continue
		}
		for _, old := range gone {
			if old.Field != added.Field {
				continue
			}
			if owner, matched := c.matchOf(old, e.before, e.podsBefore); matched {
				broken = append(broken, objects.BrokenReference{From: ref, To: owner, Message: fmt.Sprintf(
					"in spec.%s of NetworkPolicy %s, the selector for %.300s would match nothing, and replaces the selector for %.300s",
					added.Field, ref.NamespacedName, added.Text, old.Text)})
				break
			}
		}
	}
	return broken
}

// selectorsOf returns nil for an invalid policy, which an earlier nodelet version may have stored.
func selectorsOf(o objects.Object) []policies.Selector {
	for _, p := range policies.Of([]objects.Object{o}) {
		return p.Selectors()
	}
	return nil
}

func selectorsExcept(all, others []policies.Selector) []policies.Selector {
	return slices.DeleteFunc(slices.Clone(all), func(s policies.Selector) bool {
		return slices.ContainsFunc(others, func(other policies.Selector) bool { return other.Field == s.Field && other.Text == s.Text })
	})
}

// matchOf returns the first owner whose pods a selector matches. The owner is zero for the node's DNS server.
func (c Checker) matchOf(s policies.Selector, m *manifests, podsOf func(objects.Ref) []*corev1.Pod) (owner objects.Ref, found bool) {
	set := policies.Set{Namespaces: injection.MergeNamespaces(m.namespaces, c.NamespaceLabels())}
	for _, owner := range m.owners {
		if set.Matches(s, podsOf(owner)...) {
			return owner, true
		}
	}
	return objects.Ref{}, set.MatchesDNS(s)
}
