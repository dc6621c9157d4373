package plan

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// restartOnChange requests a restart of the opted-in containers whose ConfigMap or Secret values have changed, and
// reports whether it did. Each instance carries the hash of its values (Uses), so changes during its creation or while
// the agent was down are detected too. Each set of values causes one request, even if the restart fails.
func (b *builder) restartOnChange() bool {
	b.adoptMountedSecrets()
	if len(b.Uses) == 0 || !b.rec.Restart.Finished() && !b.restartedWithStaleConfig() {
		return false
	}
	var names []string
	hash := fnv.New32a()
	for _, name := range pod.RestartsOnChange(b.Pod) {
		inst, _ := b.Observed.LatestIn(b.sandbox.ID, name)
		// A rollout waits for the pod, so a corrected value must not wait for the crash back-off.
		_, inRollout := pod.RolloutConfigHash(b.Pod, name)
		if eligible := inst.State == pod.StateRunning || inRollout && inst.State == pod.StateExited; !eligible || !b.hasStaleConfig(inst) {
			continue
		}
		names = append(names, name)
		hash.Write([]byte(name + b.Uses[name]))
		if inRollout { // after a revert, the same values need a new token
			hash.Write([]byte(inst.ID))
		}
	}
	token := fmt.Sprintf("objects-%08x", hash.Sum32())
	if len(names) == 0 || (b.rec.Restart != nil && b.rec.Restart.Token == token) {
		return false
	}
	b.rec = RequestRestart(b.rec, b.Pod, pod.RestartRequest{Token: token, Containers: names}, b.Now)
	b.recordEvent("", corev1.EventTypeNormal, "ObjectsChanged",
		"Restarting containers in place, because a ConfigMap or Secret that they use has changed: "+strings.Join(names, ", "))
	return true
}

// adoptMountedSecrets records the present Secrets for each running instance whose hash does not cover them. Such an instance was created
// by nodelet 0.6.0, or before the annotation named it.
func (b *builder) adoptMountedSecrets() {
	for name, hash := range b.Uses {
		inst, _ := b.Observed.LatestIn(b.sandbox.ID, name)
		lacksSecrets := pod.CoversMountedSecrets(hash) && !pod.CoversMountedSecrets(b.rec.ConfigHashOf(inst))
		if inst.State == pod.StateRunning && lacksSecrets && !b.hasStaleConfig(inst) {
			cr := b.rec.Container(name)
			cr.AdoptedConfig = pod.AdoptedConfig{ContainerID: inst.ID, Hash: hash}
			b.rec.SetContainer(name, cr)
		}
	}
}

func (b *builder) hasStaleConfig(inst pod.Container) bool {
	return !pod.SameHash(b.rec.ConfigHashOf(inst), b.Uses[inst.Name])
}

// restartedWithStaleConfig reports whether the restart in progress waits for a container whose values have changed
// since. With a bad value it never becomes ready, and would block the correction.
func (b *builder) restartedWithStaleConfig() bool {
	return slices.ContainsFunc(b.rec.Restart.Steps, func(s pod.RestartStep) bool {
		inst, _ := b.Observed.LatestIn(b.sandbox.ID, s.Container)
		restarted := inst.Attempt >= s.From
		return s.State == pod.RestartInProgress && inst.State == pod.StateRunning && restarted && b.hasStaleConfig(inst)
	})
}
