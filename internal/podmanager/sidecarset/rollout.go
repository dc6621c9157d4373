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

// Matched is a pod that a set matches and that it was injected into, as far as the
// choice of the next ones is concerned.
type Matched struct {
	Key    types.NamespacedName
	Labels map[string]string
	// Updated says that it has the newest version, and Settled that what it was told
	// last has happened.
	Updated, Settled bool
	// Fits says that it can come to the newest version now, while it runs.
	Fits bool
	// Refused says that it was given back what it had before the newest version: it does
	// not get that again, and stands for one that is unavailable with it. Idle says that
	// it is not to run now, so that it stands for none.
	Refused, Idle bool
	// Unproven means that no pod has been available with the revision that this pod has.
	Unproven bool
	// TargetProven means that a pod has been available with the revision that this pod should get.
	TargetProven bool
	// Ready says that it runs, is ready, and has no hot upgrade under way; since when
	// is what ReadySince says.
	Ready      bool
	ReadySince time.Time
	Phase      corev1.PodPhase
	Restarts   int32
	Created    time.Time
}

// Pick returns the pods to update now, in order.
//
// Updating an unready pod is free, so that a good revision heals at once what a bad one broke. The exception is a move
// from a proven to an unproven revision: that pod may only be restarting, and would not come back (INV-32).
func Pick(s *kruise.UpdateStrategy, pods []Matched) []types.NamespacedName {
	next := candidates(s, pods)
	order(s, next)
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
		case !p.Ready && (p.TargetProven || p.Unproven):
		case budget <= 0, p.Idle: // a stopped pod cannot prove a revision
			continue
		default:
			budget--
		}
		out = append(out, p.Key)
	}
	return out
}

// usesBudget reports whether a pod counts against maxUnavailable.
func (p *Matched) usesBudget() bool {
	if !p.TargetProven { // includes earlier failed revisions, or each new attempt would break more pods
		return p.Refused || p.Updated || p.Unproven && !p.Ready
	}
	return p.Refused || p.Updated && !p.Idle && (!p.Settled || !p.Ready)
}

// candidates are the pods that could be updated now.
func candidates(s *kruise.UpdateStrategy, pods []Matched) []Matched {
	return slices.DeleteFunc(slices.Clone(pods), func(m Matched) bool {
		waits := !m.Settled && m.Ready
		return m.Updated || m.Refused || !m.Fits || waits || (s.Selector != nil && !selects(s.Selector, labels.Set(m.Labels)))
	})
}

// Partition returns how many of n matched pods stay as they are. A percent is rounded
// up; below 100 % one at least is updated, and above 0 % one at least stays.
func Partition(p *intstr.IntOrString, n int) int {
	if p == nil {
		return 0
	}
	keep := scaled(*p, n)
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

// MaxUnavailable returns how many of n matched pods may be on their way at once; one
// unless it is given. A percent is rounded up.
func MaxUnavailable(m *intstr.IntOrString, n int) int {
	if m == nil {
		return 1
	}
	return scaled(*m, n)
}

// scaled returns a number, or the part of n that a percent is, rounded up. What cannot
// be read is nothing: validation has refused it.
func scaled(v intstr.IntOrString, n int) int {
	out, err := intstr.GetScaledValueFromIntOrPercent(&v, n, true)
	if err != nil {
		return 0
	}
	return max(out, 0)
}

// percentOf returns the number of percents, if it is one of percents.
func percentOf(v intstr.IntOrString) (percent int, ok bool) {
	if v.Type != intstr.String {
		return 0, false
	}
	percent, err := intstr.GetScaledValueFromIntOrPercent(&v, 100, true)
	return percent, err == nil
}

// order sorts the candidates: what is least of a loss comes first, then what the
// strategy says, and names decide what is left open.
func order(s *kruise.UpdateStrategy, list []Matched) {
	slices.SortFunc(list, func(a, b Matched) int {
		return cmp.Or(
			cmp.Compare(phaseRank(a.Phase), phaseRank(b.Phase)),
			boolean(a.Ready, b.Ready),
			b.ReadySince.Compare(a.ReadySince), // for a shorter time first
			cmp.Compare(b.Restarts, a.Restarts),
			b.Created.Compare(a.Created), // the newer first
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

// boolean orders what is false before what is true.
func boolean(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
