package sidecarset

import (
	"fmt"
	"regexp"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// resources returns what the policy of a sidecar makes of the resources of the pod's own
// containers, in the place of any that it has (2.6); nil without a policy.
func (in *injection) resources(p part, c *kruise.Container) (*corev1.ResourceRequirements, error) {
	policy := c.ResourcesPolicy
	if policy == nil {
		return nil, nil //nolint:nilnil // there is none, and that is no error
	}
	fail := func(err error) (*corev1.ResourceRequirements, error) {
		return nil, fmt.Errorf("cannot inject SidecarSet %s: resourcesPolicy of container %s: %w", p.name, c.Name, err)
	}
	targets, err := in.targets(policy.TargetContainersNameRegex)
	if err != nil {
		return fail(err)
	}
	var out corev1.ResourceRequirements
	out.Limits, err = evaluate(policy.ResourcesExpr.Limits, "limits", targets, policy.TargetContainersMode, limitOf)
	if err == nil {
		out.Requests, err = evaluate(policy.ResourcesExpr.Requests, "requests", targets, policy.TargetContainersMode, requestOf)
	}
	if err != nil {
		return fail(err)
	}
	for name, request := range out.Requests {
		if limit, limited := out.Limits[name]; limited && request.Cmp(limit) > 0 {
			return fail(fmt.Errorf("requests.%s is %s, which is more than limits.%s, %s", name, request.String(), name, limit.String()))
		}
	}
	return &out, nil
}

// targets returns the pod's own containers that a policy is about: those that stay, whose
// names match, and that no sidecar takes the place of.
func (in *injection) targets(pattern string) ([]*corev1.Container, error) {
	matcher, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("cannot read targetContainersNameRegex: %w", err)
	}
	sidecars := map[string]bool{}
	for _, p := range in.parts {
		for _, list := range [][]kruise.Container{
			p.base.Spec.InitContainers, p.base.Spec.Containers, p.now.Spec.InitContainers, p.now.Spec.Containers,
		} {
			for i := range list {
				sidecars[list[i].Name] = true
				for _, slot := range kruise.SlotNames(list[i].Name) {
					sidecars[slot] = sidecars[slot] || list[i].UpgradeStrategy.UpgradeType == kruise.HotUpgrade
				}
			}
		}
	}
	var out []*corev1.Container
	add := func(c *corev1.Container) {
		if matcher.MatchString(c.Name) && !sidecars[c.Name] {
			out = append(out, c)
		}
	}
	for i := range in.from.Spec.Containers {
		add(&in.from.Spec.Containers[i])
	}
	for i := range in.from.Spec.InitContainers {
		if c := &in.from.Spec.InitContainers[i]; kruise.IsNative(kruise.Container{Container: *c}) {
			add(c)
		}
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("no container of the pod has a name that targetContainersNameRegex %q matches", pattern)
	}
	return out, nil
}

// amountOf returns what a container has of a resource; not there, there is no bound.
type amountOf func(c *corev1.Container, name corev1.ResourceName) (resource.Quantity, bool)

// limitOf returns the limit of a container; not there, it has none.
func limitOf(c *corev1.Container, name corev1.ResourceName) (resource.Quantity, bool) {
	q, there := c.Resources.Limits[name]
	return q, there
}

// requestOf returns the request of a container: its limit where it says nothing else, as
// the API server has it, or else nothing.
func requestOf(c *corev1.Container, name corev1.ResourceName) (resource.Quantity, bool) {
	if q, there := c.Resources.Requests[name]; there {
		return q, true
	}
	return c.Resources.Limits[name], true
}

// combined returns the sum or the maximum of what containers have; there is none when one
// of them has none, which means that it may use all.
func combined(targets []*corev1.Container, mode string, name corev1.ResourceName, of amountOf) (resource.Quantity, bool) {
	var total resource.Quantity
	for _, c := range targets {
		q, there := of(c, name)
		switch {
		case !there:
			return resource.Quantity{}, false
		case mode == kruise.ModeSum:
			total.Add(q)
		case q.Cmp(total) > 0:
			total = q.DeepCopy()
		}
	}
	return total, true
}

// evaluate computes the formulas, if there are any, for what the pod has. Of what the pod has no
// bound for, the sidecar has none either, whatever the formula says.
func evaluate(e *kruise.Expressions, kind string, targets []*corev1.Container, mode string, has amountOf) (corev1.ResourceList, error) {
	if e == nil {
		return nil, nil
	}
	out := corev1.ResourceList{}
	for _, one := range []struct {
		name       corev1.ResourceName
		expression string
	}{{corev1.ResourceCPU, e.CPU}, {corev1.ResourceMemory, e.Memory}} {
		total, bound := combined(targets, mode, one.name, has)
		if one.expression == "" || !bound {
			continue
		}
		q, err := kruise.Evaluate(one.expression, string(one.name), total)
		if err != nil {
			return nil, fmt.Errorf("%s.%s: %w", kind, one.name, err)
		}
		out[one.name] = q
	}
	return out, nil
}
