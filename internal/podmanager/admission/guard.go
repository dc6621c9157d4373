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

// reasonStandard is the reason for a pod below the level that the node asks for.
const reasonStandard = "PodSecurity"

// Policy is what a node asks of its pods.
type Policy struct {
	// AllowedUnsafeSysctls are allowed besides the safe ones; see matches.
	AllowedUnsafeSysctls []string
	// Enforce and Warn are levels of the Pod Security Standards; empty is privileged.
	Enforce, Warn string
	// NamespaceLabels are those of the pod's Namespace. Their levels apply in addition to Enforce and Warn.
	NamespaceLabels map[string]string
	// Kernel is the release of the machine's Linux.
	Kernel string
}

// Guard judges pods. It may be used from any goroutine.
type Guard struct {
	standards policy.Evaluator
}

// NewGuard returns a guard that knows the newest Pod Security Standards.
func NewGuard() (*Guard, error) {
	standards, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		return nil, fmt.Errorf("cannot read the Pod Security Standards: %w", err)
	}
	return &Guard{standards: standards}, nil
}

// Forbids returns why a pod is not let in, nil when it is.
func (g *Guard) Forbids(p *corev1.Pod, by Policy) *pod.Wait {
	if faults := forbiddenSysctls(p, by.AllowedUnsafeSysctls, by.Kernel); len(faults) > 0 {
		return refuse(p, reasonSysctl, strings.Join(faults, "; "))
	}
	if detail := g.below(p, latest(by.Enforce)); detail != "" {
		return refuse(p, reasonStandard,
			fmt.Sprintf("it violates the Pod Security Standard %s, which podSecurity.enforce of the node asks for: %s", by.Enforce, detail))
	}
	if violation := g.NamespaceViolation(p, by.NamespaceLabels); violation != "" {
		return refuse(p, reasonStandard, "it "+violation)
	}
	return nil
}

// ForbidsChange returns why a pod that runs may not become another version of itself, nil
// when it may: it may break the rules that it breaks already, and no other.
func (g *Guard) ForbidsChange(before, after *corev1.Pod, by Policy) *pod.Wait {
	why := g.Forbids(after, by)
	if why == nil {
		return nil
	}
	known := g.faults(before, by)
	if slices.ContainsFunc(g.faults(after, by), func(fault string) bool { return !slices.Contains(known, fault) }) {
		return why
	}
	return nil
}

// faults returns each rule that a pod breaks, with where it does.
func (g *Guard) faults(p *corev1.Pod, by Policy) []string {
	faults := forbiddenSysctls(p, by.AllowedUnsafeSysctls, by.Kernel)
	namespace, _ := NamespacePolicy(by.NamespaceLabels)
	for _, level := range []api.LevelVersion{latest(by.Enforce), namespace.Enforce} {
		all := g.evaluate(p, level)
		for i, reason := range all.ForbiddenReasons {
			faults = append(faults, reason+" "+all.ForbiddenDetails[i])
		}
	}
	return faults
}

// Warns returns what is to be told of a pod that is let in, empty for nothing.
func (g *Guard) Warns(p *corev1.Pod, by Policy) string {
	if detail := g.below(p, latest(by.Warn)); detail != "" {
		return fmt.Sprintf("The pod would violate the Pod Security Standard %s: %s", by.Warn, detail)
	}
	namespace, _ := NamespacePolicy(by.NamespaceLabels)
	if detail := g.below(p, namespace.Warn); detail != "" {
		return fmt.Sprintf("The pod would violate PodSecurity %q of Namespace %s: %s", namespace.Warn, p.Namespace, detail)
	}
	return ""
}

func refuse(p *corev1.Pod, reason, why string) *pod.Wait {
	return &pod.Wait{Reason: reason, Message: fmt.Sprintf("cannot start pod %s: %s", pod.KeyOf(p), why)}
}

// below returns in which ways a pod is below a level, in the words of the
// standards.
func (g *Guard) below(p *corev1.Pod, level api.LevelVersion) string {
	all := g.evaluate(p, level)
	if all.Allowed {
		return ""
	}
	return all.ForbiddenDetail()
}

func (g *Guard) evaluate(p *corev1.Pod, level api.LevelVersion) policy.AggregateCheckResult {
	if level.Level == "" {
		return policy.AggregateCheckResult{Allowed: true}
	}
	return policy.AggregateCheckResults(g.standards.EvaluatePod(level, &p.ObjectMeta, &p.Spec))
}

func latest(level string) api.LevelVersion {
	return api.LevelVersion{Level: api.Level(level), Version: api.LatestVersion()}
}

// NamespacePolicy parses the Pod Security labels of a Namespace. The policy is usable despite an error: as in
// Kubernetes, an invalid enforce level means restricted, and an invalid version means latest.
func NamespacePolicy(labels map[string]string) (api.Policy, error) {
	open := latest(string(api.LevelPrivileged))
	parsed, errs := api.PolicyToEvaluate(labels, api.Policy{Enforce: open, Audit: open, Warn: open})
	return parsed, errs.ToAggregate()
}

// NamespaceViolation describes how a pod violates the level that the labels of its Namespace enforce, or returns "".
func (g *Guard) NamespaceViolation(p *corev1.Pod, labels map[string]string) string {
	namespace, err := NamespacePolicy(labels)
	detail := g.below(p, namespace.Enforce)
	if detail == "" {
		return ""
	}
	if err != nil {
		detail += "; correct the Namespace: " + err.Error()
	}
	return fmt.Sprintf("violates PodSecurity %q of Namespace %s: %s", namespace.Enforce, p.Namespace, detail)
}
