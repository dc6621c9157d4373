package sidecarset

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// SelectPodsToUpdate returns the pods to update now, in order.
func SelectPodsToUpdate(strategy *kruise.UpdateStrategy, pods []RolloutPod) []types.NamespacedName {
	candidates := slices.DeleteFunc(slices.Clone(pods), func(p RolloutPod) bool { return !p.isCandidate(strategy) })
	sortCandidates(strategy, candidates)
	if len(strategy.ScatterStrategy) > 0 {
		updated := slices.DeleteFunc(slices.Clone(pods), func(p RolloutPod) bool { return !p.Updated })
		scatter(strategy.ScatterStrategy, updated, candidates)
	}
	limit := len(candidates) - Partition(strategy.Partition, len(pods))
	budget := MaxUnavailable(strategy.MaxUnavailable, len(pods))
	for i := range pods {
		if pods[i].usesBudget() {
			budget--
		}
	}
	var out []types.NamespacedName
	takenDown := map[string]int{} // by workload
	for _, p := range candidates {
		switch {
		case len(out) >= limit:
			return out
		case p.isExemptFromBudget():
		case budget <= 0, p.Suspended: // a stopped pod cannot become ready with the new revision
			continue
		case p.Workload != "" && takenDown[p.Workload] >= p.Spare:
			continue
		default:
			budget--
			takenDown[p.Workload]++
		}
		out = append(out, p.Key)
	}
	return out
}

// isCandidate reports whether a pod needs the latest revision and could get it now.
func (p *RolloutPod) isCandidate(strategy *kruise.UpdateStrategy) bool {
	if p.Updated || p.RolledBack || !p.Updatable {
		return false
	}
	return inRollout(strategy, p.Labels)
}

// inRollout reports whether the strategy's selector, if any, selects a pod.
func inRollout(strategy *kruise.UpdateStrategy, podLabels labels.Set) bool {
	return strategy.Selector == nil || injection.Selects(strategy.Selector, podLabels)
}

// isExemptFromBudget reports whether a pod is updated regardless of maxUnavailable. An unavailable pod is exempt, so that a fix
// reaches all broken pods at once. The exception is an update from a verified revision to an unverified revision. Such a pod may
// only be restarting, and might never recover with the unverified revision (INV-32).
func (p *RolloutPod) isExemptFromBudget() bool {
	risksGoodRevision := p.CurrentVerified && !p.TargetVerified
	return !p.Available && !risksGoodRevision
}

// usesBudget reports whether a pod counts against maxUnavailable. A pod that is unavailable with an older, verified revision
// does not count, because the rollout did not make it unavailable.
func (p *RolloutPod) usesBudget() bool {
	switch {
	case p.RolledBack: // so that the revision does not fail in one pod after another
		return true
	case p.DownByWorkload:
		return false
	case p.TargetVerified: // the ordinary rule: an updated pod counts until it is available
		return p.Updated && !p.Available && !p.Suspended
	}
	// Until the target is verified, every unavailable pod that has the target counts, even a stopped pod. A pod that an earlier
	// revision broke also counts, because otherwise each new revision would break more pods.
	return !p.Available && (p.Updated || !p.CurrentVerified)
}

// Partition returns how many of n matched pods keep their revision. A percentage is rounded up. If there are several pods, a
// percentage below 100% updates at least one pod, and a percentage above 0% keeps at least one pod at its revision.
func Partition(p *intstr.IntOrString, n int) int {
	if p == nil {
		return 0
	}
	keep := max(apps.ResolveIntOrPercent(p, n, true), 0)
	if percent, ok := percentOf(*p); ok && n > 1 {
		switch {
		case percent < 100 && keep >= n:
			keep = n - 1
		case percent > 0 && keep == 0:
			keep = 1
		}
	}
	return keep
}

// MaxUnavailable returns how many of n matched pods may be updated at once, 1 by default. A percentage is rounded up.
func MaxUnavailable(m *intstr.IntOrString, n int) int {
	if m == nil {
		return 1
	}
	return max(apps.ResolveIntOrPercent(m, n, true), 0)
}

// percentOf returns the value of v if it is a percentage.
func percentOf(v intstr.IntOrString) (percent int, ok bool) {
	if v.Type != intstr.String {
		return 0, false
	}
	percent, err := intstr.GetScaledValueFromIntOrPercent(&v, 100, true)
	return percent, err == nil
}

// sortCandidates sorts the candidates, least disruptive first and then by name, and applies the priority strategy.
func sortCandidates(strategy *kruise.UpdateStrategy, list []RolloutPod) {
	slices.SortFunc(list, func(a, b RolloutPod) int {
		return cmp.Or(
			cmp.Compare(phaseRank(a.Phase), phaseRank(b.Phase)),
			pod.CompareBool(a.Available, b.Available),
			b.ReadySince.Compare(a.ReadySince), // most recently ready first
			cmp.Compare(b.Restarts, a.Restarts),
			b.Created.Compare(a.Created), // newest first
			pod.CompareKeys(a.Key, b.Key),
		)
	})
	if strategy.PriorityStrategy != nil {
		byPriority(strategy.PriorityStrategy, list)
	}
}

func phaseRank(p corev1.PodPhase) int {
	switch p {
	case corev1.PodPending:
		return 0
	case corev1.PodUnknown:
		return 1
	default:
		return 2
	}
}
