package plan

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// restartOnChange asks for the restart of containers that were made from other
// objects than there are now, if the pod wants that, and reports whether it did. The
// instance itself says what it was made from, so a change is noticed that came while
// no agent ran, and one that came while the instance was being made. For one state of
// the objects it is asked once, however that ends.
func (b *builder) restartOnChange() bool {
	if len(b.Uses) == 0 || !b.rec.Restart.Over() && !b.restartedWithStaleValues() {
		return false
	}
	var names []string
	sum := fnv.New32a()
	for _, name := range pod.RestartsOnChange(b.Pod) {
		inst, _ := b.Observed.LatestIn(b.active.ID, name)
		// A rollout waits for the pod, so a corrected value must not wait for the crash back-off.
		_, paced := pod.RolledOutUses(b.Pod, name)
		if due := inst.State == pod.StateRunning || paced && inst.State == pod.StateExited; !due || !b.staleValues(inst) {
			continue
		}
		names = append(names, name)
		sum.Write([]byte(name + b.Uses[name]))
		if paced { // after a revert, the same values are due a second time
			sum.Write([]byte(inst.ID))
		}
	}
	token := fmt.Sprintf("objects-%08x", sum.Sum32())
	if len(names) == 0 || (b.rec.Restart != nil && b.rec.Restart.Token == token) {
		return false
	}
	b.rec = RequestRestart(b.rec, b.Pod, pod.RestartRequest{Token: token, Containers: names}, b.Now)
	b.event("", corev1.EventTypeNormal, "ObjectsChanged",
		"What these containers use of ConfigMaps and Secrets changed, so they are restarted in place: "+strings.Join(names, ", "))
	return true
}

func (b *builder) staleValues(inst pod.Container) bool {
	return !pod.SameHash(inst.Uses, b.Uses[inst.Name])
}

// restartedWithStaleValues reports whether the restart in progress waits for a container whose values have changed
// since. With a bad value it never becomes ready, and would block the correction.
func (b *builder) restartedWithStaleValues() bool {
	return slices.ContainsFunc(b.rec.Restart.Steps, func(s pod.RestartStep) bool {
		inst, _ := b.Observed.LatestIn(b.active.ID, s.Container)
		return s.State == pod.RestartBegun && inst.State == pod.StateRunning && inst.Attempt >= s.From && b.staleValues(inst)
	})
}
