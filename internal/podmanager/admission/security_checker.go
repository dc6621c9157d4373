package admission

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"

	"nodelet.dev/nodelet/internal/pod"
)

// reasonPodSecurity is the reason for a pod that violates the enforced Pod Security level.
const reasonPodSecurity = "PodSecurity"

// Policy is the node's security policy for pods.
type Policy struct {
	// AllowedUnsafeSysctls are allowed besides the safe ones; see matchesAny.
	AllowedUnsafeSysctls []string
	// Enforce and Warn are levels of the Pod Security Standards; empty is privileged.
	Enforce, Warn string
	// NamespaceLabels are those of the pod's Namespace. Their levels apply in addition to Enforce and Warn.
	NamespaceLabels map[string]string
	// Kernel is the host's kernel release.
	Kernel string
}

// SecurityChecker checks pods against a Policy. It is safe for concurrent use.
type SecurityChecker struct {
	evaluator policy.Evaluator
}

// NewSecurityChecker returns a SecurityChecker with the default Pod Security checks.
func NewSecurityChecker() (*SecurityChecker, error) {
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		return nil, fmt.Errorf("cannot load the Pod Security Standards: %w", err)
	}
	return &SecurityChecker{evaluator: evaluator}, nil
}

// Forbids returns why the policy rejects a pod, or nil.
func (c *SecurityChecker) Forbids(p *corev1.Pod, rules Policy) *pod.Wait {
	if violations := forbiddenSysctls(p, rules.AllowedUnsafeSysctls, rules.Kernel); len(violations) > 0 {
		return reject(reasonSysctl, strings.Join(violations, "; "))
	}
	if detail := c.violationDetail(p, latestVersionOf(rules.Enforce)); detail != "" {
		return reject(reasonPodSecurity,
			fmt.Sprintf("it violates the Pod Security Standard %s, which the node's podSecurity.enforce requires: %s", rules.Enforce, detail))
	}
	if violation := c.NamespaceViolation(p, rules.NamespaceLabels); violation != "" {
		return reject(reasonPodSecurity, "it "+violation)
	}
	return nil
}

// ForbidsChange returns why the policy rejects an update of a running pod, or nil. Only new violations count, so that a
// stricter policy does not block the updates of a pod that was admitted before it.
func (c *SecurityChecker) ForbidsChange(before, after *corev1.Pod, rules Policy) *pod.Wait {
	why := c.Forbids(after, rules)
	if why == nil {
		return nil
	}
	known := c.violations(before, rules)
	isNew := func(violation string) bool { return !slices.Contains(known, violation) }
	if slices.ContainsFunc(c.violations(after, rules), isNew) {
		return why
	}
	return nil
}

// violations returns each rule that a pod violates, with its details.
func (c *SecurityChecker) violations(p *corev1.Pod, rules Policy) []string {
	violations := forbiddenSysctls(p, rules.AllowedUnsafeSysctls, rules.Kernel)
	namespace, _ := NamespacePolicy(rules.NamespaceLabels)
	for _, level := range []api.LevelVersion{latestVersionOf(rules.Enforce), namespace.Enforce} {
		result := c.evaluate(p, level)
		for i, reason := range result.ForbiddenReasons {
			violations = append(violations, reason+" "+result.ForbiddenDetails[i])
		}
	}
	return violations
}

// Warns returns the Pod Security warning for an admitted pod, or "".
func (c *SecurityChecker) Warns(p *corev1.Pod, rules Policy) string {
	if detail := c.violationDetail(p, latestVersionOf(rules.Warn)); detail != "" {
		return fmt.Sprintf("The pod would violate the Pod Security Standard %s: %s", rules.Warn, detail)
	}
	namespace, _ := NamespacePolicy(rules.NamespaceLabels)
	if detail := c.violationDetail(p, namespace.Warn); detail != "" {
		return fmt.Sprintf("The pod would violate PodSecurity %q of Namespace %s: %s", namespace.Warn, p.Namespace, detail)
	}
	return ""
}

func reject(reason, why string) *pod.Wait { return &pod.Wait{Reason: reason, Message: why} }

// violationDetail returns the Pod Security library's description of how a pod violates a level, or "".
func (c *SecurityChecker) violationDetail(p *corev1.Pod, level api.LevelVersion) string {
	result := c.evaluate(p, level)
	if result.Allowed {
		return ""
	}
	return result.ForbiddenDetail()
}

func (c *SecurityChecker) evaluate(p *corev1.Pod, level api.LevelVersion) policy.AggregateCheckResult {
	if level.Level == "" {
		return policy.AggregateCheckResult{Allowed: true}
	}
	return policy.AggregateCheckResults(c.evaluator.EvaluatePod(level, &p.ObjectMeta, &p.Spec))
}

func latestVersionOf(level string) api.LevelVersion {
	return api.LevelVersion{Level: api.Level(level), Version: api.LatestVersion()}
}

// NamespacePolicy parses the Pod Security labels of a Namespace. The policy is usable despite an error: as in
// Kubernetes, an invalid enforce level means restricted, and an invalid version means latest.
func NamespacePolicy(labels map[string]string) (api.Policy, error) {
	privileged := latestVersionOf(string(api.LevelPrivileged))
	parsed, errs := api.PolicyToEvaluate(labels, api.Policy{Enforce: privileged, Audit: privileged, Warn: privileged})
	return parsed, errs.ToAggregate()
}

// NamespaceViolation describes how a pod violates the level that the labels of its Namespace enforce, or returns "".
func (c *SecurityChecker) NamespaceViolation(p *corev1.Pod, labels map[string]string) string {
	namespace, err := NamespacePolicy(labels)
	detail := c.violationDetail(p, namespace.Enforce)
	if detail == "" {
		return ""
	}
	if err != nil {
		detail += "; correct the Namespace: " + err.Error()
	}
	return fmt.Sprintf("violates PodSecurity %q of Namespace %s: %s", namespace.Enforce, p.Namespace, detail)
}
