package source

import (
	"cmp"
	"fmt"
	"slices"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// reasonTooLarge is the reason of the problem that an object exceeds a limit.
const reasonTooLarge = "TooLarge"

// CheckTotal returns an error if the workloads among the objects exceed the limit of one source.
func CheckTotal(objects []objects.Object) error {
	var total apps.WorkloadSize
	for _, o := range objects {
		total = total.Add(apps.WorkloadSizeOf(o))
	}
	return total.CheckTotal()
}

// workloadBudget is a set of workloads that stays within the limits.
type workloadBudget struct {
	total    apps.WorkloadSize
	admitted map[id]objects.Object
	// checkpointed are the workloads persisted before the agent restarted. The first call of enforce clears it.
	checkpointed map[id]objects.Object
}

// admit adds a workload, or replaces its previous version, if the result is within the limits.
func (b *workloadBudget) admit(i id, o objects.Object) error {
	if b.admitted[i] == o {
		return nil
	}
	if err := apps.CheckLimit(o); err != nil { // an earlier nodelet version may have stored it
		return err
	}
	total := b.total.Sub(apps.WorkloadSizeOf(b.admitted[i])).Add(apps.WorkloadSizeOf(o))
	if err := total.CheckTotal(); err != nil {
		return err
	}
	b.total, b.admitted[i] = total, o
	return nil
}

// enforce replaces each changed workload that exceeds the limits with its previous version, if any, so that a new or grown
// workload never displaces a running one. It records problems in s, and returns the rejected workloads.
func (b *workloadBudget) enforce(changed map[id][]objects.Object, s *objects.Set) (rejected []id) {
	var declared []id
	for i, list := range changed {
		if len(list) > 0 && apis.TemplateOf(list[0]) != nil {
			declared = append(declared, i)
		} else if before := b.admitted[i]; before != nil {
			b.total = b.total.Sub(apps.WorkloadSizeOf(before))
			delete(b.admitted, i)
		}
	}
	slices.SortFunc(declared, func(a, b id) int { return cmp.Compare(a.String(), b.String()) })
	for _, i := range declared {
		if previous := b.checkpointed[i]; previous != nil {
			_ = b.admit(i, previous) // the final loop reports errors
		}
	}
	b.checkpointed = nil
	for _, i := range declared {
		_ = b.admit(i, changed[i][0]) // admit scale-downs first, which frees budget for the final loop
	}
	for _, i := range declared {
		if err := b.admit(i, changed[i][0]); err != nil {
			rejectWorkload(s, changed[i][0], err, b.admitted[i] != nil)
			rejected, changed[i] = append(rejected, i), nil
			if previous := b.admitted[i]; previous != nil {
				changed[i] = []objects.Object{previous}
			}
		}
	}
	return rejected
}

// rejectWorkload records that a workload exceeds a limit.
func rejectWorkload(s *objects.Set, o apps.Object, err error, kept bool) {
	i, origin := id{Kind: apps.KeyOf(o).Kind, NamespacedName: pod.KeyOf(o)}, pod.Origin(o)
	p := objects.Problem{
		Origin: origin, Object: i.NamespacedName, Kind: i.Kind, Reason: reasonTooLarge, KeptLastGood: kept,
		Message: fmt.Sprintf("%s: cannot accept %s: %s", origin, i, err),
	}
	if kept {
		p.Message += "; the last good version stays in force"
	} else if !slices.Contains(s.IncompleteOrigins, origin) {
		s.IncompleteOrigins = append(s.IncompleteOrigins, origin) // keeps this manifest's pods, which an earlier nodelet version started
	}
	s.Problems = append(s.Problems, p)
}
