package injection

import (
	"fmt"
	"regexp"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// resources evaluates a sidecar's resourcesPolicy against the pod's containers. The result replaces the sidecar's own
// resources, and is nil without a policy.
func (in *injector) resources(set injectedSet, c *kruise.Container) (*corev1.ResourceRequirements, error) {
	policy := c.ResourcesPolicy
	if policy == nil {
		return nil, nil //nolint:nilnil // the policy is optional
	}
	fail := func(err error) (*corev1.ResourceRequirements, error) {
		return nil, fmt.Errorf("cannot inject SidecarSet %s: resourcesPolicy of container %s: %w", set.name, c.Name, err)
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

// targets returns the pod's long-running containers that match pattern and are not replaced by a sidecar.
func (in *injector) targets(pattern string) ([]*corev1.Container, error) {
	matcher, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("invalid targetContainersNameRegex: %w", err)
	}
	sidecars := map[string]bool{}
	for _, set := range in.sets {
		for _, list := range [][]kruise.Container{
			set.initial.Spec.InitContainers, set.initial.Spec.Containers, set.current.Spec.InitContainers, set.current.Spec.Containers,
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
	for i := range in.declared.Spec.Containers {
		add(&in.declared.Spec.Containers[i])
	}
	for i := range in.declared.Spec.InitContainers {
		if c := &in.declared.Spec.InitContainers[i]; kruise.IsNative(kruise.Container{Container: *c}) {
			add(c)
		}
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("no container of the pod matches targetContainersNameRegex %q", pattern)
	}
	return out, nil
}

// amountOf returns a container's request or limit, and false if it is unlimited.
type amountOf func(c *corev1.Container, name corev1.ResourceName) (resource.Quantity, bool)

func limitOf(c *corev1.Container, name corev1.ResourceName) (resource.Quantity, bool) {
	q, exists := c.Resources.Limits[name]
	return q, exists
}

// requestOf returns a container's request. As in the API server, it defaults to the limit, and otherwise to zero.
func requestOf(c *corev1.Container, name corev1.ResourceName) (resource.Quantity, bool) {
	if q, exists := c.Resources.Requests[name]; exists {
		return q, true
	}
	return c.Resources.Limits[name], true
}

// aggregateResource returns the sum or the maximum over the containers, and false if any of them is unlimited.
func aggregateResource(targets []*corev1.Container, mode string, name corev1.ResourceName, amount amountOf) (resource.Quantity, bool) {
	var total resource.Quantity
	for _, c := range targets {
		q, exists := amount(c, name)
		switch {
		case !exists:
			return resource.Quantity{}, false
		case mode == kruise.ModeSum:
			total.Add(q)
		case q.Cmp(total) > 0:
			total = q
		}
	}
	return total, true
}

// evaluate computes the resource expressions, if any. A resource that is unlimited for the targets is unlimited for the
// sidecar too, regardless of the expression.
func evaluate(e *kruise.Expressions, kind string, targets []*corev1.Container, mode string, amount amountOf) (corev1.ResourceList, error) {
	if e == nil {
		return nil, nil
	}
	out := corev1.ResourceList{}
	for _, item := range []struct {
		name       corev1.ResourceName
		expression string
	}{{corev1.ResourceCPU, e.CPU}, {corev1.ResourceMemory, e.Memory}} {
		total, limited := aggregateResource(targets, mode, item.name, amount)
		if item.expression == "" || !limited {
			continue
		}
		q, err := kruise.Evaluate(item.expression, string(item.name), total)
		if err != nil {
			return nil, fmt.Errorf("%s.%s: %w", kind, item.name, err)
		}
		out[item.name] = q
	}
	return out, nil
}
