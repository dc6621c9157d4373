package source

import (
	"fmt"
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// reasonTooLarge is the reason of the problem that a workload exceeds a limit.
const reasonTooLarge = "TooLarge"

// CheckTotal returns an error if the workloads among the objects exceed the limit of one source.
func CheckTotal(objects []objects.Object) error {
	var total apps.Demand
	for _, o := range objects {
		total = total.Add(apps.DemandOf(o))
	}
	return total.CheckTotal()
}

// budget is a set of workloads that stays within the limits.
type budget struct {
	total    apps.Demand
	admitted map[apps.Key]apps.Object
}

// admit adds a workload, or replaces its previous version, if the result is within the limits.
func (b *budget) admit(o apps.Object) error {
	key := apps.KeyOf(o)
	if b.admitted[key] == o {
		return nil
	}
	if err := apps.CheckLimit(o); err != nil { // an earlier release may have stored it
		return err
	}
	total := b.total.Sub(apps.DemandOf(b.admitted[key])).Add(apps.DemandOf(o))
	if err := total.CheckTotal(); err != nil {
		return err
	}
	b.total, b.admitted[key] = total, o
	return nil
}

// limit removes from a sorted set the workloads that exceed the limits. Previously delivered versions are
// admitted first, so that a new or grown workload never displaces a running one.
func (h *lastGoodStore) limit(s *objects.Set) {
	b := budget{admitted: map[apps.Key]apps.Object{}}
	for _, o := range s.Workloads {
		if previous := h.admitted[apps.KeyOf(o)]; previous != nil {
			_ = b.admit(previous) // the last pass reports errors
		}
	}
	for _, o := range s.Workloads {
		_ = b.admit(o) // workloads that shrank make room for the last pass
	}
	wanted := s.Workloads
	s.Workloads = nil
	for _, o := range wanted {
		err := b.admit(o)
		version := b.admitted[apps.KeyOf(o)]
		if version != nil {
			s.Workloads = append(s.Workloads, version)
		}
		if err != nil {
			refuseWorkload(s, o, err, version != nil)
		}
	}
	h.admitted = b.admitted
}

// refuse records that a workload exceeds a limit.
func refuseWorkload(s *objects.Set, o apps.Object, err error, kept bool) {
	i, origin := id{kind: apps.KeyOf(o).Kind, key: pod.KeyOf(o)}, o.GetAnnotations()[pod.OriginAnnotation]
	p := objects.Problem{
		Origin: origin, Object: i.key, Kind: i.kind, Reason: reasonTooLarge, KeptLastGood: kept,
		Message: fmt.Sprintf("%s: cannot accept %s: %s", origin, i, err),
	}
	if kept {
		p.Message += "; the last good version stays in force"
	} else if !slices.Contains(s.Unknown, origin) {
		s.Unknown = append(s.Unknown, origin) // keeps the pods that an earlier release started for it
	}
	s.Problems = append(s.Problems, p)
}
