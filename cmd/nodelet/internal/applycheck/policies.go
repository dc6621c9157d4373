package applycheck

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/network/policies"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// admitPolicies refuses a NetworkPolicy that begins to restrict traffic, if the node cannot enforce it. Only the agent can tell, because
// it has other privileges and another PATH than this command. A node of a cluster only warns.
func (c *Checker) admitPolicies(ctx context.Context, plan *manifests.Plan) error {
	added := restrictingPolicies(plan.InputStoredOnly, slices.Concat(plan.Inputs, plan.Kept))
	if len(added) > 0 {
		installed := restrictingPolicies(plan.InstalledStoredOnly, plan.Installed)
		added = slices.DeleteFunc(added, func(key types.NamespacedName) bool { return slices.Contains(installed, key) })
	}
	if len(added) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, client.QueryTimeout)
	defer cancel()
	support, _ := c.agent.PolicySupport(ctx) // an agent that does not run reports the problem when it starts
	var errs []error
	for _, key := range added {
		switch {
		case support.Problem == "":
		case c.config.JoinsCluster():
			plan.Warnings = append(plan.Warnings, fmt.Sprintf("NetworkPolicy %s: not enforced: %s", key, support.Problem))
		default:
			errs = append(errs, fmt.Errorf("cannot accept NetworkPolicy %s, because it would not be enforced: %s", key, support.Problem))
		}
	}
	return errors.Join(errs...)
}

// restrictingPolicies returns the policies that need enforcement, given the pods of the other objects.
func restrictingPolicies(storedOnly, others []objects.Object) (out []types.NamespacedName) {
	list := policies.Of(storedOnly)
	if len(list) == 0 {
		return nil
	}
	var pods []*corev1.Pod
	for _, o := range others {
		if p := declaredPod(o, 0); p != nil {
			pods = append(pods, p)
		}
	}
	for _, p := range policies.NeedingEnforcement(list, pods) {
		out = append(out, p.Key)
	}
	return out
}
