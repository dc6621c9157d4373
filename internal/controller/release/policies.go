package release

import (
	"bytes"

	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// While a release waits for its hooks, the hooks need the new NetworkPolicies, and the old pods need the old policies. So a policy in
// force carries its previous version in an annotation, which the state file stores with it. That version only permits connections.

// withPreviousPolicy returns the object that stays in force for an old NetworkPolicy while the hooks of an origin run. next is the
// policy's new content, or nil if the release removes the policy. The result is nil if next suffices.
func withPreviousPolicy(old *apis.StoredOnlyObject, next objects.Object, origin string) objects.Object {
	previous := old.PreviousSpec() // the old pods may be those of an even earlier release
	if previous == nil {
		previous = old.DefaultedSpec
	}
	marks := map[string]string{apis.PreviousSpecAnnotation: string(previous)}
	policy, isDeclared := next.(*apis.StoredOnlyObject)
	switch {
	case previous == nil: // an invalid policy was never enforced
		return nil
	case !isDeclared:
		policy, marks[apis.RemovedPolicyAnnotation], marks[pod.OriginAnnotation] = old, "true", origin
	case bytes.Equal(previous, policy.DefaultedSpec):
		return nil
	}
	policy = objects.Copy(policy)
	policy.Annotations = apps.Merge(policy.Annotations, marks)
	if apiequality.Semantic.DeepEqual(policy, old) {
		return old // an unchanged object is recognized by its pointer
	}
	return policy
}

// dropPreviousPolicies removes the previous versions from the declared policies. A source declares such versions if it has
// restored a rejected file from the state file, or if a user has exported a policy.
func dropPreviousPolicies(set *objects.Set) {
	for _, o := range objects.OfType[*apis.StoredOnlyObject](set.Objects) {
		switch {
		case o.IsRemovedPolicy():
			remove(set, []objects.Object{o})
		case o.PreviousSpec() != nil:
			put(set, asDeclared(o))
		}
	}
}
