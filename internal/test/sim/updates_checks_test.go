package sim

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
)

// updateChecks checks the updates of TestUpdates against the running containers.
type updateChecks struct {
	*updates
	// toStop holds the serving containers that the agent has decided to stop, and stopping those that it has signalled.
	toStop   map[*container]stopDecision
	stopping map[*container]bool
	// replacements holds the replacement for each serving pod that was stopped, by name, until it is admitted.
	replacements map[string]*corev1.Pod
	// crashes holds the runs whose exits must count against their version.
	crashes []*run
	// failed lists, for each image that the agent has seen crash exitsToFail times in one pod, the pods that had it by then.
	failed map[string][]string
	// Containers that started before this time must not be stopped.
	protectedBefore simTime
}

// stopDecision holds the circumstances in which the agent decided to stop a container.
type stopDecision struct {
	at simTime
	// minServing is how many pods must keep serving.
	minServing int
	// ready are the containers that were last reported as ready, unless they had to listen first. The agent cannot foresee their failures.
	ready []*container
}

func newUpdateChecks(u *updates) *updateChecks {
	return &updateChecks{
		updates: u, toStop: map[*container]stopDecision{}, stopping: map[*container]bool{},
		replacements: map[string]*corev1.Pod{}, failed: map[string][]string{},
	}
}

func (s *testWorkload) effectiveMaxUnavailable() int {
	if s.surgeSkipped {
		return max(1, s.maxUnavailable)
	}
	return s.maxUnavailable
}

// onSurgeSkipped accepts the agent's reason to exceed maxUnavailable only if the user's manifests allow for it.
func (k *updateChecks) onSurgeSkipped(s *testWorkload) {
	startIsUnknown := !s.probed && k.w.sockets == noService
	maySkip := s.writesToVolume || startIsUnknown || k.nodeMayBeFull || k.node.backupRestored
	if !maySkip && !k.w.exempts(limitReleaseWhileDown, !s.probed && k.cannotAskOldVersion(s)) {
		k.w.violate("INV-39", "%s is updated without a surge pod, although the node has room for one", s.name)
	}
	s.surgeSkipped = true
}

// cannotAskOldVersion is the limit "release while down" in INVARIANTS.md.
func (k *updateChecks) cannotAskOldVersion(s *testWorkload) bool {
	ready := k.reportedReady()
	return k.w.sockets == hiddenSockets && len(k.pods(s, func(c *container) bool { return c.alive && slices.Contains(ready, c) })) == 0
}

func (k *updateChecks) serves(c *container) bool {
	if !c.alive || neverServes(c.Image) || k.stopping[c] {
		return false
	}
	if c.spec.ReadinessProbe != nil {
		return k.w.now >= max(c.healthyAt, c.unhealthyUntil)
	}
	return k.w.sockets != visibleSockets || k.w.hasListened(c)
}

// mustListenFirst reports whether a container of a new release cannot replace an old container yet, even if it is ready.
// Other containers count as soon as they are ready, as in Kubernetes.
func (k *updateChecks) mustListenFirst(c, old *container) bool {
	s := k.workloadOf(old.key.Name)
	isNewRelease := c.Image == s.observedImage && c.Image != s.lastGood.image && c.Image != old.Image
	return k.awaitsListeners(s) && isNewRelease && !k.w.hasListened(c)
}

// pods returns the sorted names of a workload's pods that have a matching container.
func (k *updateChecks) pods(s *testWorkload, match func(*container) bool) (names []string) {
	for _, c := range k.w.node.containers {
		if k.workloadOf(c.key.Name) == s && match(c) {
			names = append(names, c.key.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func milliCPU(spec *corev1.PodSpec) int64 {
	return spec.Containers[0].Resources.Requests.Cpu().MilliValue()
}

// milliCPUExcept sums the requests of the admitted pods of other names.
func (k *updateChecks) milliCPUExcept(name string) (sum int64) {
	if k.w.agent != nil {
		for _, worker := range k.w.agent.activeWorkers() {
			if worker.desired.Name != name {
				sum += milliCPU(&worker.desired.Spec)
			}
		}
	}
	return sum
}

// checkReplacementPodFits checks that the replacement for a stopped pod fits on the node.
func (k *updateChecks) checkReplacementPodFits(p *corev1.Pod, why pod.Wait) {
	if next := k.replacements[p.Name]; next != nil && why.Reason == "OutOfcpu" && milliCPU(&next.Spec) >= milliCPU(&p.Spec) {
		k.w.violate("INV-38", "%s was stopped for a replacement that does not fit: %s", next.Name, why.Message)
	}
}

// recordStopDecision records that a pod changes to next, or is deleted if next is nil. It reports whether that disrupts a serving pod.
func (k *updateChecks) recordStopDecision(uid types.UID, next *corev1.Pod) (disrupts bool) {
	if next == nil {
		k.forgetUnseenCrashes(uid)
	}
	for _, c := range k.w.oracle.runningContainers(uid) {
		s := k.workloadOf(c.key.Name)
		if next != nil && imageOf(&next.Spec) == c.Image {
			delete(k.toStop, c)
			continue
		}
		ready := k.reportedReady()
		wasAvailable := k.w.now-c.healthyAt > availableAfter || s != nil && s.onlyBadVersions
		if s != nil && wasAvailable && k.serves(c) && slices.Contains(ready, c) && !k.node.backupRestored && !k.removed {
			if _, known := k.toStop[c]; !known {
				ready = slices.DeleteFunc(ready, func(other *container) bool { return k.mustListenFirst(other, c) })
				k.toStop[c] = stopDecision{at: k.w.now, minServing: s.observedReplicas - s.effectiveMaxUnavailable(), ready: ready}
			}
			disrupts = true
		}
	}
	return disrupts
}

func (k *updateChecks) reportedReady() (ready []*container) {
	for _, worker := range k.w.agent.activeWorkers() {
		if st := worker.rec().Status; st != nil && len(st.ContainerStatuses) > 0 && st.ContainerStatuses[0].Ready {
			for _, r := range k.w.oracle.pod(worker.uid).runs {
				if r.c.statusID() == st.ContainerStatuses[0].ContainerID {
					ready = append(ready, r.c)
				}
			}
		}
	}
	return ready
}

// checkReplacementPodCanStart checks that the replacement for a serving pod can start.
func (k *updateChecks) checkReplacementPodCanStart(key types.NamespacedName) {
	next := k.w.agent.manager.Find(key).Desired
	k.replacements[key.Name] = next
	switch c := &next.Spec.Containers[0]; {
	case !k.w.node.presentImages[c.Image]:
		k.w.violate("INV-38", "%s is stopped for a replacement that lacks image %s", key.Name, c.Image)
	case c.EnvFrom[0].ConfigMapRef.Name == "missing" || next.Spec.Volumes[0].PersistentVolumeClaim.ClaimName == "missing":
		k.w.violate("INV-38", "%s is stopped for a replacement that lacks its ConfigMap or claim", key.Name)
	}
}

// onStop checks that a stop by the agent does not exceed maxUnavailable.
func (k *updateChecks) onStop(c *container) {
	if c.run.startedAt < k.protectedBefore {
		k.w.violate("INV-21", "%s of %s is stopped although it runs the declared version", c.ID, c.key.Name)
	}
	d, toStop := k.toStop[c]
	if worker := k.workerOf(c); !toStop || !k.serves(c) || k.node.backupRestored || worker == nil || worker.rec().Suspension != nil {
		return
	}
	k.stopping[c] = true
	s := k.workloadOf(c.key.Name)
	left := k.pods(s, k.serves)
	for _, other := range d.ready {
		if k.workloadOf(other.key.Name) == s && !k.stopping[other] && !neverServes(other.Image) && !slices.Contains(left, other.key.Name) {
			left = append(left, other.key.Name)
		}
	}
	if s.stateful && c.key.Name == "db-1" && s.minReplicas == 1 {
		return // db-1 is scaled down, and cannot replace db-0
	}
	if minServing := min(d.minServing, s.observedReplicas-s.effectiveMaxUnavailable()); len(left) < minServing {
		k.w.violate("INV-39", "stopping %s, as decided at %.3fs, leaves %v, and %d must serve", c.key.Name, d.at.Seconds(), left, minServing)
	}
}

func (k *updateChecks) workerOf(c *container) *worker {
	if k.w.agent == nil {
		return nil
	}
	return k.w.agent.workers[c.uid]
}

// onStart schedules the failure of a bad image, and checks that a StatefulSet's pod is the only writer of its original claim.
func (k *updateChecks) onStart(c *container) {
	w, s := k.w, k.workloadOf(c.key.Name)
	w.failIfBroken(c)
	if strings.HasPrefix(c.Image, "delayed-crash") {
		w.exitAfter(c, max(s.minReady, 3*time.Second)*2/3)
	}
	if s != k.db {
		return
	}
	if volume := c.spec.VolumeMounts[0].Name; volume != s.name {
		w.violate("INV-31", "%s starts without its data, on claim template %s", c.key.Name, volume)
	}
	for _, other := range w.node.containers {
		if other != c && other.alive && other.key == c.key {
			w.violate("INV-4", "%s of %s and %s of %s both write to the claim of %s", c.ID, c.uid, other.ID, other.uid, c.key.Name)
		}
	}
}

// exitsToFail is the number of exits of one container that fails its revision.
const exitsToFail = 3

// onExit records a crash, unless a fault or a starting pod of another workload may excuse it.
func (k *updateChecks) onExit(c *container) {
	if !c.run.selfExited || k.w.agent == nil || k.w.oracle.pod(c.uid).faultsUntil >= k.w.now {
		return
	}
	if worker := k.w.agent.workers[c.uid]; worker != nil && worker.deleting {
		return // a terminating pod no longer counts against its revision
	}
	if !k.otherWorkloadMayBeStarting(c) {
		k.crashes = append(k.crashes, c.run)
	} else if s := k.workloadOf(c.key.Name); s == k.app && k.w.now < s.retryEndsBy {
		s.retryEndsBy = s.retryStartedAt + progressDeadline + revertBound
	}
}

// otherWorkloadMayBeStarting reports whether a pod outside the container's workload is not ready, or has a rollout under way.
func (k *updateChecks) otherWorkloadMayBeStarting(c *container) bool {
	ready := k.reportedReady()
	for _, other := range k.w.agent.workers {
		runsDesired := func(x *container) bool { return x.uid == other.uid && x.Image == imageOf(&other.desired.Spec) }
		if k.workloadOf(other.desired.Name) != k.workloadOf(c.key.Name) && !slices.ContainsFunc(ready, runsDesired) {
			return true
		}
	}
	for _, s := range k.allWorkloads() {
		pullable := !strings.HasPrefix(s.observedImage, "bad") && slices.Contains(k.w.agent.pulls.desired, s.observedImage)
		young := k.pods(s, func(x *container) bool { return x.alive && k.w.now-x.run.startedAt < availableAfter })
		if s != k.workloadOf(c.key.Name) && (pullable || len(young) > 0) {
			return true
		}
	}
	return false
}

// forgetUnseenCrashes drops the crashes that the agent has not seen when it deletes their pod. The pod's worker still sees them,
// but a terminating pod no longer counts for or against its revision.
func (k *updateChecks) forgetUnseenCrashes(uid types.UID) {
	k.crashes = slices.DeleteFunc(k.crashes, func(r *run) bool { return r.c.uid == uid && r.exitSeenAt == 0 })
}

func (k *updateChecks) observedCrashes(uid types.UID, image string) (count int) {
	for _, r := range k.crashes {
		if r.c.uid == uid && r.c.Image == image && r.exitSeenAt > 0 {
			count++
		}
	}
	return count
}

// recordCrashLoops records the failures that the pod manager has just had the chance to store.
func (k *updateChecks) recordCrashLoops(a *agent) {
	if sets, _ := a.manager.SourceSnapshots(); a.pendingReports == 0 && len(sets) > 0 {
		for _, crash := range k.crashes {
			image := crash.c.Image
			if k.failed[image] != nil || k.observedCrashes(crash.c.uid, image) < exitsToFail {
				continue
			}
			k.failed[image] = []string{crash.c.key.Name} // even if its next version is already desired
			for _, worker := range a.activeWorkers() {
				for _, p := range []*corev1.Pod{worker.desired, a.manager.Find(pod.KeyOf(worker.desired)).Desired} {
					if p != nil && imageOf(&p.Spec) == image {
						k.failed[image] = append(k.failed[image], p.Name)
					}
				}
			}
		}
	}
}

// onRetry lets the failed version of a workload reach pods again.
func (k *updateChecks) onRetry(s *testWorkload) {
	s.retryStartedAt, s.retryEndsBy = k.w.now, k.w.now+retryBound
	delete(k.failed, s.observedImage)
	k.crashes = slices.DeleteFunc(k.crashes, func(r *run) bool { return r.c.Image == s.observedImage })
}

// checkFailedVersionNotAssigned checks that a failed version reaches no further pod until it is tried again.
func (k *updateChecks) checkFailedVersionNotAssigned(p *corev1.Pod) {
	if len(p.Spec.Containers) == 0 || k.node.backupRestored {
		return
	}
	if had := k.failed[imageOf(&p.Spec)]; had != nil && !slices.Contains(had, p.Name) {
		k.w.violate("INV-32", "%s gets %s, which has failed in %v", p.Name, imageOf(&p.Spec), had)
	}
}

// onStatus checks that a version that never serves is not reported as rolled out.
func (k *updateChecks) onStatus(list []workload.Progress) {
	for _, v := range list {
		s := k.workloadOf(v.Key.Name + "-")
		if s == nil {
			continue
		}
		k.w.logf("%s: %s: %s", v.Key, v.Status.Reason, v.Status.Message)
		if v.Status.Reason != apps.ReasonAvailable || k.node.backupRestored {
			continue
		}
		first := k.w.agent.manager.Find(defaultKey(s.name + "-0")).Desired
		for _, image := range []string{s.observedImage, imageOf(&first.Spec)} {
			if neverServes(image) {
				k.w.violate("INV-32", "%s counts as available with %s", v.Key, image)
			}
		}
	}
}

// checkImageUnneeded checks that no manifest and no revision that could be restored needs an image.
func (k *updateChecks) checkImageUnneeded(image string) {
	needs := func(s *testWorkload) bool {
		return s.onlyBadVersions && image == s.lastGood.image && !k.node.backupRestored
	}
	if image == "good-cron" || image == "good-idle" || slices.ContainsFunc(k.allWorkloads(), needs) {
		k.w.violate("INV-40", "image %s is collected although it is needed", image)
	}
}

// checkAvailability checks that the old version has recovered from all faults while the last edit is still declared.
func (k *updateChecks) checkAvailability() {
	for _, s := range k.allWorkloads() {
		minServing := s.minReplicas - s.maxUnavailable // without a surge pod, the rollback is over by now
		if !s.startable {
			minServing = s.minReplicas
		} else if k.competingPodMilliCPU > 0 {
			minServing = s.minReplicas - s.effectiveMaxUnavailable() // the competing pod may have taken the failed pod's CPU
		}
		if s.writesToVolume && k.mayKeepRelease(s) {
			minServing = s.minReplicas - s.effectiveMaxUnavailable()
		}
		if len(k.pods(s, k.serves)) < minServing && k.retryExplainsMissingPod(s) {
			k.w.run(s.retryEndsBy)
		}
		if names := k.pods(s, k.serves); len(names) < minServing && !k.node.backupRestored {
			k.w.violate("INV-39", "long after the last fault, pods %v are serving, want at least %d of %s", names, minServing, s.name)
		}
	}
}

// mayKeepRelease reports whether the agent cannot rule out that a new image has changed data. No program of TestUpdates does.
func (k *updateChecks) mayKeepRelease(s *testWorkload) bool {
	return slices.ContainsFunc(k.w.dataChanges.exposures, func(e *exposure) bool {
		isNew := k.workloadOf(e.podName) == s && e.image != s.lastGood.image
		overlapsRelease := e.createdAt < s.releasedAt && (e.endedAt == 0 || e.endedAt >= s.releasedAt)
		return isNew && (e.endedAt == 0 && e.blindSpot != "" || overlapsRelease)
	})
}

// retryExplainsMissingPod reports whether a retry without a surge pod may be under way, and keeps to its budget. The second
// retry begins at least eleven minutes after the failure, which can be just before the end of recoveryBound.
func (k *updateChecks) retryExplainsMissingPod(s *testWorkload) bool {
	return s.surgeSkipped && k.w.now < s.retryEndsBy && len(k.pods(s, k.serves)) >= s.minReplicas-s.effectiveMaxUnavailable()
}

func (k *updateChecks) checkReverted(s *testWorkload) {
	if names := k.pods(s, k.serves); len(names) < s.minReplicas {
		k.w.violate("INV-32", "%v after the revert, pods %v are serving, want at least %d of %s", revertBound, names, s.minReplicas, s.name)
	}
}

// checkAllServing checks that exactly the declared pods run, at the declared version.
func (k *updateChecks) checkAllServing() {
	for _, s := range k.allWorkloads() {
		alive := k.pods(s, func(c *container) bool { return c.alive })
		updated := k.pods(s, func(c *container) bool {
			v := s.declared
			return k.serves(c) && c.Image == v.image && c.spec.EnvFrom[0].ConfigMapRef.Name == v.config &&
				c.spec.VolumeMounts[0].Name == v.claim && k.workerOf(c).pod().Labels["label"] == v.label
		})
		if len(alive) != s.replicas || len(updated) != s.replicas {
			k.w.violate("INV-22", "%v run and %v are updated, but %s declares %d", alive, updated, s.name, s.replicas)
		}
	}
	clear(k.stopping)
	clear(k.replacements)
}

// checkUndisturbed checks that a fault stops no container of an idle node.
func (k *updateChecks) checkUndisturbed(fault func()) {
	k.protectedBefore = k.w.now
	fault()
	k.w.run(k.w.now + recoveryBound)
	k.protectedBefore = 0
}
