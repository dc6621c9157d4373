package sidecarset

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// RolloutPod is the rollout state of a pod that a set selects.
type RolloutPod struct {
	Key    types.NamespacedName
	Labels map[string]string
	// Updated means that the pod has the latest revision, and UpdateApplied that its last update has been applied.
	Updated, UpdateApplied bool
	// Updatable means that the pod can be updated in place now.
	Updatable bool
	// RolledBack means that the latest revision failed in this pod. The pod does not get it again, and counts as
	// unavailable. Suspended means that the pod must not run now, which does not count as unavailable.
	RolledBack, Suspended bool
	// Unverified means that no pod has been available with the revision that this pod has.
	Unverified bool
	// TargetVerified means that a pod has been available with the revision that this pod is updated to.
	TargetVerified bool
	// Ready means that the pod is running and ready, with no hot upgrade in progress.
	Ready      bool
	ReadySince time.Time
	Phase      corev1.PodPhase
	Restarts   int32
	Created    time.Time
}

// SelectPodsToUpdate returns the pods to update now, in order.
//
// Updating an unready pod does not count against maxUnavailable, so that a fix reaches all broken pods at once. The
// exception is an update from a known good revision to one that has never been available: that pod may only be
// restarting, and might never recover (INV-32).
func SelectPodsToUpdate(s *kruise.UpdateStrategy, pods []RolloutPod) []types.NamespacedName {
	next := candidates(s, pods)
	sortCandidates(s, next)
	limit := len(next) - Partition(s.Partition, len(pods))
	budget := MaxUnavailable(s.MaxUnavailable, len(pods))
	for i := range pods {
		if pods[i].usesBudget() {
			budget--
		}
	}
	var out []types.NamespacedName
	for _, p := range next {
		switch {
		case len(out) >= limit:
			return out
		case !p.Ready && (p.TargetVerified || p.Unverified):
		case budget <= 0, p.Suspended: // a stopped pod cannot become ready with the new revision
			continue
		default:
			budget--
		}
		out = append(out, p.Key)
	}
	return out
}

// usesBudget reports whether a pod counts against maxUnavailable.
func (p *RolloutPod) usesBudget() bool {
	if !p.TargetVerified { // includes earlier failed revisions, or each new attempt would break more pods
		return p.RolledBack || p.Updated || p.Unverified && !p.Ready
	}
	return p.RolledBack || p.Updated && !p.Suspended && (!p.UpdateApplied || !p.Ready)
}

// candidates are the pods that could be updated now.
func candidates(s *kruise.UpdateStrategy, pods []RolloutPod) []RolloutPod {
	return slices.DeleteFunc(slices.Clone(pods), func(m RolloutPod) bool {
		waits := !m.UpdateApplied && m.Ready
		return m.Updated || m.RolledBack || !m.Updatable || waits || (s.Selector != nil && !selects(s.Selector, labels.Set(m.Labels)))
	})
}

// Partition returns how many of n matched pods keep their revision. A percentage is rounded up. Below 100%, at least
// one pod is updated; above 0%, at least one is not.
func Partition(p *intstr.IntOrString, n int) int {
	if p == nil {
		return 0
	}
	keep := resolveIntOrPercent(*p, n)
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
	return resolveIntOrPercent(*m, n)
}

// resolveIntOrPercent resolves an integer or a percentage of n, rounding up. An invalid value, which validation rejects, yields 0.
func resolveIntOrPercent(v intstr.IntOrString, n int) int {
	out, err := intstr.GetScaledValueFromIntOrPercent(&v, n, true)
	if err != nil {
		return 0
	}
	return max(out, 0)
}

// percentOf returns the value of v if it is a percentage.
func percentOf(v intstr.IntOrString) (percent int, ok bool) {
	if v.Type != intstr.String {
		return 0, false
	}
	percent, err := intstr.GetScaledValueFromIntOrPercent(&v, 100, true)
	return percent, err == nil
}

// sortCandidates sorts the candidates, least disruptive first and then by name, and applies the priority and scatter strategies.
func sortCandidates(s *kruise.UpdateStrategy, list []RolloutPod) {
	slices.SortFunc(list, func(a, b RolloutPod) int {
		return cmp.Or(
			cmp.Compare(phaseRank(a.Phase), phaseRank(b.Phase)),
			compareBool(a.Ready, b.Ready),
			b.ReadySince.Compare(a.ReadySince), // most recently ready first
			cmp.Compare(b.Restarts, a.Restarts),
			b.Created.Compare(a.Created), // newest first
			pod.CompareKeys(a.Key, b.Key),
		)
	})
	if s.PriorityStrategy != nil {
		byPriority(s.PriorityStrategy, list)
	}
	if len(s.ScatterStrategy) > 0 {
		scatter(s.ScatterStrategy, list)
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

// compareBool sorts false before true.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
