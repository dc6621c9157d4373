package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/minready"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// This file checks which revision of a SidecarSet a pod has. It reads the pod's annotations and events, as a user would.

// revisionHistory is what has happened to the revision of one SidecarSet in one pod.
type revisionHistory struct {
	// The manifests of the pod's revision and of the one before. Each is nil if there is none, or if the agent
	// reconstructed it from running containers.
	current, previous *desiredSet
	// initial is the manifest of the pod's first revision.
	initial *desiredSet
	// provedInitial means that the pod has been available with its first revision.
	provedInitial bool
	// rolledBackFrom is the generation of the manifest from which the pod was last rolled back, or 0.
	rolledBackFrom int
	rolledBackAt   simTime
	// rolledBackBeforeTrial means that the SidecarSet had no good revision by then.
	rolledBackBeforeTrial bool
	// failed is set if an update has failed since the last one began.
	failed bool
	// returns counts the attempts to return to the good revision since the last update began.
	returns int
}

func (p *rolloutPod) history(set string) *revisionHistory {
	if p.histories[set] == nil {
		p.histories[set] = &revisionHistory{}
	}
	return p.histories[set]
}

// manifestOf returns the manifest that a pod's annotation names for a SidecarSet, or nil.
func (r *rollouts) manifestOf(p *corev1.Pod, set string) *desiredSet {
	text := p.Annotations[injection.AnnotationHash]
	if text == "" {
		return nil
	}
	var entries map[string]struct{ Hash string }
	if err := json.Unmarshal([]byte(text), &entries); err != nil {
		r.w.violate("SidecarSets", "%s has an invalid annotation %s: %v", p.UID, injection.AnnotationHash, err)
	}
	return r.byHash[entries[set].Hash]
}

// agentHasManifests reports whether the running agent already had the last delivered manifests at the given time.
func (r *rollouts) agentHasManifests(at simTime) bool {
	return r.deliveredTo == r.w.agent && r.changeDeliveredAt <= at
}

// recordRevision follows the revision of a SidecarSet in a newly stored pod. The agent decided on it at the given time.
func (r *rollouts) recordRevision(p *rolloutPod, before *corev1.Pod, s *desiredSet, decidedAt simTime) {
	h := p.history(s.name)
	next := r.manifestOf(p.storedPod, s.name)
	if next == h.current {
		return
	}
	if h.initial == nil {
		h.initial = next
	}
	h.previous = h.current
	h.current = next
	newest := r.delivered[s.name]
	if h.previous == nil || !r.agentHasManifests(decidedAt) {
		return
	}
	if _, injected := newest.appliedTo(p.storedPod); !injected {
		h.rolledBackFrom = 0 // a new injection starts afresh
		return
	}
	if sameContainers(h.previous, newest) {
		h.rolledBackFrom = newest.generation
		h.rolledBackAt, h.rolledBackBeforeTrial = r.w.now, !r.hasGoodRevision[s.name]
		r.checkRollback(p, before, s)
	}
}

// rolledBack reports whether a pod was rolled back from the SidecarSet's newest version.
func (r *rollouts) rolledBack(p *rolloutPod, s *desiredSet) bool {
	return p.history(s.name).rolledBackFrom == r.delivered[s.name].generation
}

// checkRollback checks that a pod is not rolled back from a version with which it has long been ready.
func (r *rollouts) checkRollback(p *rolloutPod, before *corev1.Pod, s *desiredSet) {
	if p.stateUnknown() || r.w.oracle.pod(p.uid).faultsUntil >= r.w.now-maxStatusAge {
		return
	}
	observedAfter := maxStatusAge + s.minReady()
	readySince := max(p.availableSince, r.lastStart(p, s))
	if p.available && r.w.now-readySince > observedAfter && r.updateFinished(p, before, s) {
		r.w.violate("SidecarSets", "%s is rolled back from %s although it was ready", p.uid, p.history(s.name).previous)
	}
}

// checkRevisionApplied checks that a pod without a hot upgrade in progress has exactly the images of its revision.
func (r *rollouts) checkRevisionApplied(p *rolloutPod, s *desiredSet) {
	h := p.history(s.name)
	if h.current == nil || r.hotUpgrading(p.storedPod, s) {
		return
	}
	// If the rollback fails too, the serving slots remain, although they may belong to different revisions.
	if applied, _ := h.current.appliedTo(p.storedPod); !applied && !h.failed {
		agent, text := r.w.agent, fmt.Sprintf("%s has the revision %s, but these containers: %s", p.uid, h.current, describePod(p.storedPod))
		r.w.after(time.Millisecond, func() { // the event of the failure follows the save
			if !h.failed && r.w.agent == agent {
				r.w.violate("SidecarSets", "%s", text)
			}
		})
	}
}

// hotUpgrading reports whether both slots of one of a SidecarSet's containers have a real image.
func (r *rollouts) hotUpgrading(p *corev1.Pod, s *desiredSet) bool {
	for sidecar, pair := range slotPairs(p) {
		if s.injects(sidecar) && !pair[0].empty && !pair[1].empty {
			return true
		}
	}
	return false
}

// onEvent follows the events that SidecarSets record for pods. They come after the pod is stored.
func (r *rollouts) onEvent(e podmanager.RecordEvent) {
	if r != nil && (e.Reason == "RolloutPostponed" || e.Reason == "RolledBack") {
		r.postponed[e.Object.Name] = e.Reason == "RolloutPostponed"
	}
	if r == nil || r.pods[e.Object.UID].stateUnknown() {
		return
	}
	p := r.pods[e.Object.UID]
	for _, s := range r.sets {
		switch {
		case e.Reason == "SidecarUpgradeFailed":
			p.history(s.name).failed = true // the message does not always name the set
		case e.Reason == "SidecarRolledBack" && strings.Contains(e.Message, "SidecarSet "+s.name+","):
			p.history(s.name).returns++
		case e.Reason == "SidecarUpdate" && strings.HasPrefix(e.Message, "SidecarSet "+s.name+" "):
			p.history(s.name).returns = 0
			r.checkUpdateAllowed(p, r.delivered[s.name])
		}
	}
}

// recordGoodRevisions records the SidecarSets that an available pod gives a good revision. A pod that is ready only during a hot
// upgrade proves neither of its two revisions.
func (r *rollouts) recordGoodRevisions(p *rolloutPod) {
	if !p.available || p.storedPod.Spec.RestartPolicy != corev1.RestartPolicyAlways {
		return
	}
	for _, s := range r.sets {
		h := p.history(s.name)
		mayProveInitial := h.previous == nil && !h.provedInitial
		if h.current == nil || r.hasGoodRevision[s.name] && !mayProveInitial {
			continue
		}
		readyFor := r.w.now - max(p.availableSince, r.lastStart(p, s))
		if readyFor > max(s.minReady(), r.stabilizationPeriod(s)) && r.updateFinished(p, p.storedPod, s) {
			r.hasGoodRevision[s.name] = r.hasGoodRevision[s.name] || s.matches(p.storedPod) // a set judges only the pods that it selects
			h.provedInitial = h.provedInitial || mayProveInitial
		}
	}
}

// stabilizationPeriod returns how long the first pod of a revision must stay ready. Slow starts in the set's pods prolong it.
func (r *rollouts) stabilizationPeriod(s *desiredSet) time.Duration {
	var latency time.Duration
	if r.w.agent != nil {
		for _, instance := range r.w.agent.manager.Pods.Instances {
			if _, injected := instance.Sidecars[s.name]; injected {
				latency = max(latency, instance.StartLatency())
			}
		}
	}
	return minready.StabilizationPeriod(latency)
}

// minRetryDelay is the minute before the first retry, less the time that a pod may take to go back.
const minRetryDelay = 45 * time.Second

// mayRetry reports whether a pod may get a version again from which it was rolled back: if that only waited for something,
// if the restored version has had the time to serve, or if the restored version fails too.
func (r *rollouts) mayRetry(p *rolloutPod, s *desiredSet) bool {
	if p.history(s.name).rolledBackBeforeTrial && r.anyWasAvailable {
		return true // the trial begins when the restored version becomes the first good revision
	}
	return r.postponed[s.name] || r.w.now-p.history(s.name).rolledBackAt >= minRetryDelay || r.restoredVersionFails(p, s)
}

// maxBlockedTime is how long a pod may be down because the good revision cannot start. The good revision has then failed too.
const maxBlockedTime = 15 * time.Second

// restoredVersionFails reports whether a pod has been rolled back in vain: the restored version has started and does not work either,
// or has waited for maxBlockedTime for an image that the node has lost. It is called when the pod has just left the restored version.
func (r *rollouts) restoredVersionFails(p *rolloutPod, s *desiredSet) bool {
	h := p.history(s.name)
	hasStarted := r.lastStart(p, r.setByName(s.name)) > h.rolledBackAt
	lacksImage := func(c desiredSidecar) bool { return r.unpullableUntil[c.Image] > h.rolledBackAt }
	cannotStart := h.previous != nil && slices.ContainsFunc(h.previous.containers, lacksImage)
	return !p.available && (hasStarted || cannotStart && r.w.now-h.rolledBackAt >= maxBlockedTime)
}

// keepsShare reports whether a pod counts against maxUnavailable because it was rolled back. Otherwise a bad version would visit
// every pod in turn. A retry begins the rollout again, with any pod.
func (r *rollouts) keepsShare(p *rolloutPod, s *desiredSet) bool {
	retryIsDue := r.hasRetry[s.name] && r.w.now-p.history(s.name).rolledBackAt >= minRetryDelay
	beginsAgain := retryIsDue || r.postponed[s.name]
	return r.rolledBack(p, s) && !beginsAgain && r.w.oracle.pod(p.uid).stop == nil
}

// rollbackMayReplace reports whether the rollback of a SidecarSet may replace a pod whose manifest is unchanged.
func (r *rollouts) rollbackMayReplace(uid types.UID) bool {
	if r == nil || r.pods[uid] == nil {
		return false
	}
	p := r.pods[uid]
	return r.createdWithBrokenSidecar(p) ||
		r.w.exempts(limitBlamedSidecar, r.failedSidecarTrialByItself(p)) ||
		r.w.exempts(limitRollbackUnderNotUpdate, r.cannotReturnUnderNotUpdate(p))
}

// createdWithBrokenSidecar reports whether a pod is down with a broken sidecar that it has had from the start. Its rollback
// may need a new pod. A sidecar that has never started because its image cannot be pulled for now counts as broken.
func (r *rollouts) createdWithBrokenSidecar(p *rolloutPod) bool {
	if p.available {
		return false
	}
	for c := range pod.Containers(&p.storedPod.Spec) {
		lacksImage := r.setOf(c.Name) != nil && r.cannotPull(c.Image) && r.latestContainer(p.uid, c.Name) == nil
		if !r.isBrokenSidecar(c) && !lacksImage {
			continue
		}
		// A failed hot upgrade takes the pod back to its first revision.
		if h := p.history(r.setOf(c.Name).name); h.previous == nil || h.current == h.initial {
			return true
		}
	}
	return false
}

// failedSidecarTrialByItself is the exemption for the limit "blamed sidecar" of INV-21. It reports whether a pod's application
// or native sidecar keeps exiting, or it gets no sandbox, and the pod was created with the newest version of a SidecarSet that has
// announced a rollback. Only the missing sandbox postpones the revision.
func (r *rollouts) failedSidecarTrialByItself(p *rolloutPod) bool {
	keepsExiting := func(c corev1.Container) bool { return !runScriptFor(&c, len(c.Args)).forever }
	sidecarKeepsExiting := func(c corev1.Container) bool { return pod.IsSidecar(&c) && keepsExiting(c) }
	spec := &p.submitted.Spec
	failsByItself := slices.ContainsFunc(spec.Containers, keepsExiting) || slices.ContainsFunc(spec.InitContainers, sidecarKeepsExiting)
	lacksSandbox := r.w.node.readySandbox(p.uid) == nil
	return slices.ContainsFunc(r.sets, func(s *desiredSet) bool {
		postponed, announced := r.postponed[s.name]
		initial := p.history(s.name).initial
		createdWithNewest := initial != nil && sameContainers(initial, r.delivered[s.name])
		return announced && createdWithNewest && (postponed && lacksSandbox || !postponed && failsByItself)
	})
}

// cannotReturnUnderNotUpdate is the exemption for the limit "rollback under NotUpdate" of INV-21. It reports whether a failed hot
// upgrade has taken a pod back to its first revision, with which it has never been available, and the set has announced a rollback
// that its strategy or an immutable field forbids in place.
func (r *rollouts) cannotReturnUnderNotUpdate(p *rolloutPod) bool {
	return slices.ContainsFunc(r.sets, func(s *desiredSet) bool {
		_, announced := r.postponed[s.name]
		h := p.history(s.name)
		isBackAtUnprovenRevision := h.previous != nil && h.current == h.initial && !h.provedInitial
		return announced && isBackAtUnprovenRevision && (s.strategy.Type == kruise.NotUpdate || r.goodMayHaveOtherFields(h.current))
	})
}

// goodMayHaveOtherFields reports whether an earlier version of a SidecarSet, which may be its good revision, cannot replace the given
// version in place.
func (r *rollouts) goodMayHaveOtherFields(current *desiredSet) bool {
	for _, earlier := range r.byHash {
		if earlier.name == current.name && earlier.generation < current.generation && earlier.changesImmutableFields(current) {
			return true
		}
	}
	return false
}

// repeatsReturn is the exemption for the limit "endless return". It reports whether a pod that keeps restarting all its containers
// has failed to return to the good revision, and tries again.
func (r *rollouts) repeatsReturn(p *rolloutPod, s *desiredSet) bool {
	h := p.history(s.name)
	return h.failed && h.returns > 1 && keepsRestartingAll(p.storedPod)
}

// checkUpdateAllowed checks the start of a pod's update to the newest version.
func (r *rollouts) checkUpdateAllowed(p *rolloutPod, s *desiredSet) {
	if r.w.disk.failing || !r.agentHasManifests(r.w.now) {
		return // the stored pod or the agent's manifest is outdated
	}
	h := p.history(s.name)
	h.failed = false
	if r.mayRetry(p, s) {
		h.rolledBackFrom = 0
	}
	drained := p.storedPod.Labels[drainedLabel] == "yes"
	switch {
	case r.rolledBack(p, s):
		r.w.violate("SidecarSets", "%s is updated again to the version from which it was rolled back: %s", p.uid, s)
	case !drained && (s.strategy.Selector != nil || s.annotations[kruise.AnnotationPreGate] != ""):
		r.w.violate("SidecarSets", "%s is updated although SidecarSet %s requires the label %s", p.uid, s.name, drainedLabel)
	case h.previous != nil && s.changesImmutableFields(h.previous):
		r.w.violate("SidecarSets", "%s is updated from %s to %s, which changes an immutable field", p.uid, h.previous, s)
	}
}
