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
	if detail := g.below(p, by.Enforce); detail != "" {
		return refuse(p, reasonStandard,
			fmt.Sprintf("it violates the Pod Security Standard %s, which podSecurity.enforce of the node asks for: %s", by.Enforce, detail))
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
	all := g.evaluate(p, by.Enforce)
	for i, reason := range all.ForbiddenReasons {
		faults = append(faults, reason+" "+all.ForbiddenDetails[i])
	}
	return faults
}

// Warns returns what is to be told of a pod that is let in, empty for nothing.
func (g *Guard) Warns(p *corev1.Pod, by Policy) string {
	if detail := g.below(p, by.Warn); detail != "" {
		return fmt.Sprintf("The pod would violate the Pod Security Standard %s: %s", by.Warn, detail)
	}
	return ""
}

func refuse(p *corev1.Pod, reason, why string) *pod.Wait {
	return &pod.Wait{Reason: reason, Message: fmt.Sprintf("cannot start pod %s: %s", pod.KeyOf(p), why)}
}

// below returns in which ways a pod is below a level, in the words of the
// standards.
func (g *Guard) below(p *corev1.Pod, level string) string {
	all := g.evaluate(p, level)
	if all.Allowed {
		return ""
	}
	return all.ForbiddenDetail()
}

func (g *Guard) evaluate(p *corev1.Pod, level string) policy.AggregateCheckResult {
	if level == "" {
		return policy.AggregateCheckResult{Allowed: true}
	}
	version := api.LevelVersion{Level: api.Level(level), Version: api.LatestVersion()}
	return policy.AggregateCheckResults(g.standards.EvaluatePod(version, &p.ObjectMeta, &p.Spec))
}
