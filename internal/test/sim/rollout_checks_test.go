package sim

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// maxStatusAge bounds the age of the agent's container status: a lost event, a relist and a slow inspection.
const maxStatusAge = 90 * time.Second

// maxUpdatesPerMinute limits the SidecarSet updates of one pod per minute.
const maxUpdatesPerMinute = 60

// rolloutPod tracks the effects of SidecarSets on one pod. A hot-upgrade sidecar has two containers, called slots: one
// serves traffic, and the other is empty, which means that it runs a placeholder image.
type rolloutPod struct {
	uid types.UID
	// storedPod is the stored pod, including injected containers.
	storedPod *corev1.Pod
	submitted *corev1.Pod
	// Every stored spec of a hot-upgrade slot and, by container, the image of each slot version and the highest
	// version.
	storedSlots   map[slotSpec]bool
	versionImages map[string]map[int64]string
	maxVersion    map[string]int64
	// disruptedBy holds the SidecarSets whose rollout made the pod unavailable.
	disruptedBy map[string]bool
	// wasAvailable holds the SidecarSets whose current version has been available in the pod.
	wasAvailable map[string]bool
	// mayLackServingSlot holds the containers that may have no serving slot, because the new slot took over but was rolled back
	// before the agent saw it ready.
	mayLackServingSlot map[string]bool
	// racedStartup holds the containers whose upgrade or rollback began before the serving slot was observed running. The
	// versions that this slot reads at startup are then unpredictable.
	racedStartup map[string]bool
	histories    map[string]*revisionHistory // by SidecarSet
	// Whether the pod is available, and since when.
	available      bool
	availableSince simTime
	recordLost     bool // its record was lost once
	// The start of the current one-minute window, and the number of updates in it.
	windowStart     simTime
	updatesInWindow int
}

// stateUnknown reports whether the pod is unknown or its record was lost, so that the tracked state is unreliable.
func (p *rolloutPod) stateUnknown() bool { return p == nil || p.recordLost }

func (r *rollouts) stateLost() {
	if r == nil {
		return
	}
	for _, p := range r.pods {
		p.recordLost = true
	}
}

// onRecordLost records that a pod is no longer in the state file.
func (r *rollouts) onRecordLost(uid types.UID) {
	if r != nil && r.pods[uid] != nil {
		r.pods[uid].recordLost = true
	}
}

// recordDelivery records the SidecarSet versions that the agent has received.
func (r *rollouts) recordDelivery() {
	r.deliveredTo = r.w.agent
	for _, s := range r.sets {
		before := r.delivered[s.name]
		next := s.clone()
		r.delivered[s.name] = next
		if before != nil {
			next.generation = before.generation
			if before.removed == s.removed && sameContainers(before, s) {
				continue
			}
		}
		next.generation++
		delete(r.hasRetry, s.name)
		r.changeDeliveredAt = r.w.now
		if hash := injection.Hash(s.manifest()); r.byHash[hash] == nil {
			r.byHash[hash] = next
		}
		for _, p := range r.pods {
			delete(p.disruptedBy, s.name) // an update to a superseded version does not count against the budget
		}
	}
}

// onCommit checks a newly stored pod against its previous version. On a full disk, decidedAt is in the past.
func (r *rollouts) onCommit(in pod.Instance, decidedAt simTime) {
	if r == nil {
		return
	}
	p := r.pods[in.Pod.UID]
	if p == nil {
		p = &rolloutPod{
			uid: in.Pod.UID, storedSlots: map[slotSpec]bool{}, versionImages: map[string]map[int64]string{}, maxVersion: map[string]int64{}, disruptedBy: map[string]bool{}, mayLackServingSlot: map[string]bool{}, racedStartup: map[string]bool{},
			wasAvailable: map[string]bool{}, histories: map[string]*revisionHistory{}, recordLost: r.w.oracle.pod(in.Pod.UID).recordLost,
		}
		r.pods[in.Pod.UID] = p
	}
	before, previousSubmitted := p.storedPod, p.submitted
	p.storedPod, p.submitted = in.Pod, in.Submitted
	for _, s := range r.sets {
		r.recordRevision(p, before, s, decidedAt)
		versionChanged := before != nil && r.versionOf(before, s) != r.versionOf(p.storedPod, s)
		if versionChanged && !r.w.exempts(limitEndlessReturn, r.repeatsReturn(p, s)) {
			r.sidecarChangedAt = r.w.now
		}
	}
	slots := slotPairs(in.Pod)
	r.recordSlots(p, slots)
	if before == nil || p.recordLost {
		return
	}
	old := slotPairs(before)
	for _, sidecar := range sortedKeys(slots) {
		if pair, exists := old[sidecar]; exists && !p.beginsAfresh(slots[sidecar]) {
			r.checkSlotTransition(p, sidecar, pair, slots[sidecar], old)
			r.checkServingSlotChange(p, before, pair)
		}
	}
	r.checkOthersUnchanged(p, before, previousSubmitted)
	for _, s := range r.sets {
		r.checkRevisionApplied(p, s)
		r.checkStrategy(p, r.delivered[s.name], before)
		if r.versionOf(before, s) != r.versionOf(p.storedPod, s) {
			delete(p.wasAvailable, s.name)
		}
	}
}

// recordSlots checks and records the slots of a newly stored pod.
func (r *rollouts) recordSlots(p *rolloutPod, slots map[string][]slotSpec) {
	for sidecar := range p.versionImages {
		if slots[sidecar] == nil || p.beginsAfresh(slots[sidecar]) { // its versions may be used again
			delete(p.versionImages, sidecar)
			delete(p.maxVersion, sidecar)
		}
	}
	for sidecar, pair := range slots {
		r.checkSlotPair(p, sidecar, pair)
		for _, f := range pair {
			p.storedSlots[f] = true
		}
	}
}

// beginsAfresh reports whether the user has stopped the pod, and a sidecar has the slots of a new pod. A stopped pod has nothing
// to hand over, so it is updated without a hot upgrade.
func (p *rolloutPod) beginsAfresh(pair []slotSpec) bool {
	return pod.Stopped(p.submitted) && pair[0].version == 1 && pair[1].empty
}

// slotPairs returns both slots of each hot upgrade container, by container name.
func slotPairs(p *corev1.Pod) map[string][]slotSpec {
	out := map[string][]slotSpec{}
	for i := range p.Spec.Containers {
		if f, ok := slotSpecOf(p, &p.Spec.Containers[i]); ok {
			out[f.sidecar] = append(out[f.sidecar], f)
		}
	}
	return out
}

// checkSlotPair checks that a container's two slots are consistent.
func (r *rollouts) checkSlotPair(p *rolloutPod, sidecar string, pair []slotSpec) {
	if len(pair) != 2 {
		r.w.violate("SidecarSets", "%s: %s has %d slots", p.uid, sidecar, len(pair))
	}
	a, b := pair[0], pair[1]
	if b.version > a.version {
		a, b = b, a // a is the newer one
	}
	standby, serving := a, b // during an upgrade
	if b.empty {
		standby, serving = b, a
	}
	working := p.storedPod.Annotations[injection.AnnotationWorking]
	switch {
	case a.empty:
		r.w.violate("SidecarSets", "%s: both slots of %s have the empty image", p.uid, sidecar)
	case b.empty && (b.version != 0 || a.altVersion != 0), a.version == 0, !b.empty && (b.version == 0 || a.version == b.version || a.altVersion != b.version || b.altVersion != a.version):
		r.w.violate("SidecarSets", "%s: the slots of %s have inconsistent versions: %+v", p.uid, sidecar, pair)
	case !strings.Contains(working, `"`+sidecar+`":"`+a.name+`"`):
		r.w.violate("SidecarSets", "%s: %s is the working slot of %s, but the annotation is %s", p.uid, a.name, sidecar, working)
	case isStandby(p.storedPod, serving.name), !isStandby(p.storedPod, standby.name):
		r.w.violate("SidecarSets", "%s: of the slots of %s, only %s must be on standby: %+v", p.uid, sidecar, standby.name, pair)
	}
	for _, f := range pair {
		if f.empty || p.recordLost {
			continue
		}
		if p.versionImages[sidecar] == nil {
			p.versionImages[sidecar] = map[int64]string{}
		}
		image, assigned := p.versionImages[sidecar][f.version]
		if assigned && image != f.image || !assigned && f.version <= p.maxVersion[sidecar] {
			r.w.violate("SidecarSets", "%s: version %d of %s was already assigned to %s", p.uid, f.version, sidecar, image)
		}
		p.versionImages[sidecar][f.version] = f.image
		p.maxVersion[sidecar] = max(p.maxVersion[sidecar], f.version)
	}
}

// isStandby reports whether a container is excluded from its pod's readiness, as the slot that does not serve is.
func isStandby(p *corev1.Pod, name string) bool {
	return slices.Contains(strings.Split(p.Annotations[pod.StandbyAnnotation], ","), name)
}

// checkServingSlotChange checks that a slot is ready when it becomes the serving one. That also happens without a reset of
// the other slot, if that gets a third version at once.
func (r *rollouts) checkServingSlotChange(p *rolloutPod, before *corev1.Pod, old []slotSpec) {
	for _, f := range old {
		if isStandby(before, f.name) && !isStandby(p.storedPod, f.name) {
			r.checkSlotReady(p, f, 0, "the serving slot changes")
		}
	}
}

// checkSlotTransition checks a hot upgrade step as it is stored: only one slot changes, and the old slot is reset to
// the placeholder image only when the new one is ready.
func (r *rollouts) checkSlotTransition(p *rolloutPod, sidecar string, old, now []slotSpec, all map[string][]slotSpec) {
	if old[0].hash != now[0].hash && old[1].hash != now[1].hash {
		r.w.violate("SidecarSets", "%s: both slots of %s change at once", p.uid, sidecar)
	}
	for i := range now {
		upgrading := old[i].empty && !now[i].empty
		rolledBack := !old[i].empty && now[i].empty && old[i].version > old[1-i].version
		if upgrading || rolledBack {
			p.racedStartup[sidecar] = !r.observedRunning(p.uid, old[1-i]) || rolledBack && p.racedStartup[sidecar]
		}
		if old[i].empty || old[1-i].empty || !now[i].empty || old[i].version > old[1-i].version {
			continue
		}
		// The old slot is reset, so the new slots of all the SidecarSet's containers must be ready.
		set := r.setOf(sidecar)
		for _, other := range sortedKeys(all) {
			if r.setOf(other) != set || all[other][0].empty || all[other][1].empty {
				continue
			}
			newer := all[other][0]
			if all[other][1].version > newer.version {
				newer = all[other][1]
			}
			r.checkSlotReady(p, newer, set.minReady(), now[i].name+" is reset to the placeholder image")
		}
	}
}

// observedRunning reports whether a slot runs its stored spec, and the worker has reported that.
func (r *rollouts) observedRunning(uid types.UID, f slotSpec) bool {
	c := r.latestContainer(uid, f.name)
	if c == nil || !c.alive || !pod.SameHash(c.Hash, f.hash) {
		return false
	}
	seen, _ := r.w.agent.reports[uid].Observed.ByID(c.ID)
	return seen.State == pod.StateRunning
}

// checkSlotReady checks that a slot has been ready for minReady, allowing for a stale status.
func (r *rollouts) checkSlotReady(p *rolloutPod, f slotSpec, minReady time.Duration, what string) {
	if r.w.oracle.pod(p.uid).faultsUntil >= r.w.now-maxStatusAge {
		return
	}
	c := r.latestContainer(p.uid, f.name)
	// It may have taken over earlier, with the same spec but another slot version.
	alreadyServing := c != nil && c.slot != nil && c.slot.serving && pod.SameHash(c.Hash, f.hash)
	if c == nil || c.slot == nil || c.slot.version != f.version && !alreadyServing || !c.slot.everReady || !c.slot.ready && r.w.now-c.slot.readyUntil > maxStatusAge {
		r.w.violate("SidecarSets", "%s: %s, and %s of the newer version is not ready: %+v", p.uid, what, f.name, c)
	}
	if c.slot.ready && r.w.now-c.slot.readySince < minReady-time.Second {
		r.w.violate("SidecarSets", "%s: %s, but %s has been ready for only %v", p.uid, what, f.name, r.w.now-c.slot.readySince)
	}
}

// wasReady reports whether a slot has ever been ready with its current version.
func (r *rollouts) wasReady(uid types.UID, c *container) bool {
	return slices.ContainsFunc(r.w.oracle.pod(uid).runsOf(c.Name), func(o *run) bool { return o.c.slot != nil && o.c.slot.version == c.slot.version && o.c.slot.everReady })
}

// latestContainer returns the most recently started instance of a container, or nil.
func (r *rollouts) latestContainer(uid types.UID, name string) *container {
	for _, run := range slices.Backward(r.w.oracle.pod(uid).runs) {
		if run.c.Name == name && (!run.c.createdExternally || !run.exited) {
			return run.c
		}
	}
	return nil
}

// setOf returns the SidecarSet that injects a container or slot, or nil.
func (r *rollouts) setOf(name string) *desiredSet {
	for _, s := range r.sets {
		if s.injects(name) {
			return s
		}
	}
	return nil
}

// checkOthersUnchanged checks that a rollout step changes no application container, and no sidecar with unchanged image and args,
// except for a deliberate restart.
func (r *rollouts) checkOthersUnchanged(p *rolloutPod, before, previousSubmitted *corev1.Pod) {
	visitContainers(&p.storedPod.Spec, func(c *corev1.Container, _ *string) {
		previous, _ := pod.Find(&before.Spec, c.Name)
		if previous == nil || pod.ContainerHash(previous) == pod.ContainerHash(c) || pod.SpecHash(previousSubmitted) != pod.SpecHash(p.submitted) {
			return
		}
		if r.setOf(c.Name) == nil {
			own, _ := pod.Find(&previousSubmitted.Spec, c.Name)
			if now, _ := pod.Find(&p.submitted.Spec, c.Name); own.Image == now.Image {
				r.w.violate("SidecarSets", "%s: application container %s changed without a manifest edit", p.uid, c.Name)
			}
			return
		}
		restartToken, _ := pod.Env(c, injection.EnvForceRestart)
		oldRestartToken, _ := pod.Env(previous, injection.EnvForceRestart)
		if previous.Image == c.Image && slices.Equal(previous.Args, c.Args) && restartToken == oldRestartToken {
			r.w.violate("SidecarSets", "%s: the hash of %s changed although its image and args did not", p.uid, c.Name)
		}
	})
}

// check verifies the rollout invariants that must hold after every event.
func (r *rollouts) check() {
	if r == nil {
		return
	}
	for _, uid := range r.w.oracle.order {
		p := r.pods[uid]
		if p == nil {
			continue
		}
		empty := map[string]*container{}
		for _, c := range r.w.oracle.runningContainers(uid) {
			if c.slot == nil {
				continue
			}
			r.updateReadiness(c)
			if !c.slot.empty {
				continue
			}
			if other := empty[c.slot.sidecar]; other != nil && !p.stateUnknown() {
				r.w.violate("SidecarSets", "%s and %s of %s both run the empty image", other.ID, c.ID, uid)
			}
			empty[c.slot.sidecar] = c
		}
		r.updateAvailability(p)
	}
}

// checkUpdateRate detects a rollout that updates a pod in a loop.
func (r *rollouts) checkUpdateRate(uid types.UID) {
	p := r.pods[uid]
	if p == nil {
		return
	}
	if r.w.now-p.windowStart > time.Minute {
		p.windowStart, p.updatesInWindow = r.w.now, 0
	}
	if p.updatesInWindow++; p.updatesInWindow > maxUpdatesPerMinute {
		r.w.violate("SidecarSets", "%s was updated %d times in a minute", uid, p.updatesInWindow)
	}
}

// checkSlotStop checks a slot that is stopped for an in-place update: a serving slot may stop only after the other one has
// taken over.
func (r *rollouts) checkSlotStop(k *worker, a plan.Action, c *container) {
	if r == nil || c.slot == nil || c.slot.empty || c.run.stopping || r.pods[k.uid].stateUnknown() || r.w.oracle.pod(k.uid).hasExternalContainers {
		return
	}
	other := r.latestContainer(k.uid, otherSlot(c.Name))
	if c.slot.serving {
		newer := other != nil && other.slot != nil && !other.slot.empty && other.slot.version < c.slot.version
		agentSawReady := c.slot.ready && r.w.now-c.slot.readySince > maxStatusAge && r.w.oracle.pod(k.uid).faultsUntil < r.w.now-maxStatusAge
		if r.pods[k.uid].racedStartup[c.slot.sidecar] {
			return
		}
		// A slot that took over after its version was superseded is stopped, and the other slot is restarted.
		superseded := c.slot.version < r.pods[k.uid].maxVersion[c.slot.sidecar]
		if !newer || agentSawReady && !superseded {
			r.w.violate("SidecarSets", "%s: %v while the slot is serving", k.uid, a)
		}
		if !agentSawReady {
			r.pods[k.uid].mayLackServingSlot[c.slot.sidecar] = true // it took over before the agent could observe that
		}
	}
	// A slot that restarts with the same image is exempt: it was idle, because it started beside a newer one.
	next, _ := pod.Find(&k.input.Pod.Spec, c.Name)
	if other != nil && other.slot != nil && c.slot.everReady && other.slot.version > c.slot.version && !r.wasReady(k.uid, other) && next.Image != c.Image {
		r.w.violate("SidecarSets", "%s: %v, and the other slot was never ready", k.uid, a)
	}
	for _, x := range r.w.oracle.runningContainers(k.uid) {
		spec, _ := pod.Find(&r.pods[k.uid].storedPod.Spec, x.Name)
		if x.Name == otherSlot(c.Name) && x.run.stopping && !pod.SameHash(x.Hash, pod.ContainerHash(spec)) {
			r.w.violate("SidecarSets", "%s: %v while the other slot is stopping", k.uid, a)
		}
	}
}

func otherSlot(name string) string {
	if sidecar, first := strings.CutSuffix(name, "-1"); first {
		return sidecar + "-2"
	}
	return strings.TrimSuffix(name, "-2") + "-1"
}
