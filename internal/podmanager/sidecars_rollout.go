package podmanager

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podmanager/minready"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// rolloutRetry is the delay before retrying a step that lacked node resources or could not be stored.
const rolloutRetry = 10 * time.Second

// beginRollout returns the SidecarSets to advance. ready is false if rollout steps cannot be persisted now.
func (s *sidecars) beginRollout(diskErr error, now pod.Timestamp) (names []string, ready bool) {
	s.wakeAt = pod.Timestamp{}
	clear(s.decisions)
	switch {
	case !s.pods.runtimeListed || len(s.histories) == 0:
		return nil, true
	case s.dirty || diskErr != nil:
		s.wakeAt = now.Add(rolloutRetry)
		return nil, false
	}
	return slices.Sorted(maps.Keys(s.histories)), true
}

// stepRollout returns the decision for a set, and adds the images that it needs to images.
func (s *sidecars) stepRollout(name string, images map[string]pod.PrePullOptions, now pod.Timestamp) sidecarset.Decision {
	if s.invalidateChanged(); s.completed[name] != nil {
		s.decisions[name] = s.completed[name].Decision
		return s.decisions[name]
	}
	set := s.find(name)
	in := s.rolloutInput(name, set, now)
	decision := sidecarset.Decide(in)
	s.wakeAt = pod.Earliest(s.wakeAt, decision.WakeAt)
	if decision.UsedHotUpgradeVersion && in.HotUpgradeVersion > s.hotUpgradeVersions.reserved {
		s.hotUpgradeVersions.requested, s.dirty = in.HotUpgradeVersion, true
		decision.PodUpdates = nil // decided again once the hot-upgrade version is stored
	} else if decision.UsedHotUpgradeVersion {
		s.hotUpgradeVersions.used = in.HotUpgradeVersion
	}
	if set == nil {
		return decision
	}
	if h := s.histories[name]; !apiequality.Semantic.DeepEqual(h[len(h)-1].Failure, decision.Failure) {
		h[len(h)-1].Failure, s.dirty = decision.Failure, true
	}
	if !slices.ContainsFunc(in.Pods, func(m sidecarset.PodState) bool { return m.BlockReason != "" }) {
		delete(s.blockedSince, s.latestRevisionName(name))
		if isRolloutComplete(decision) {
			s.cacheCompletedRollout(name, decision)
		}
	} else {
		since := cmp.Or(in.BlockedSince, now)
		s.blockedSince[s.latestRevisionName(name)] = since
		if deadline := since.Add(kruise.ExtensionOf(set).Deadline); !deadline.Reached(now) {
			s.wakeAt = pod.Earliest(s.wakeAt, deadline) // to publish that the rollout has failed
		}
	}
	if decision.Status.UpdatedPods < decision.Status.MatchedPods {
		s.addPrePulls(images, set)
	}
	s.decisions[name] = decision
	return decision
}

func (s *sidecars) rolloutInput(name string, set *kruise.SidecarSet, now pod.Timestamp) sidecarset.Input {
	in := sidecarset.Input{
		Name: name, History: s.histories[name], Deleted: set == nil, Revisions: s.revisions, Namespaces: s.node.Namespaces,
		HotUpgradeVersion: s.hotUpgradeVersions.next(now), Now: now, BlockedSince: s.blockedSince[s.latestRevisionName(name)],
		// Wait for pulls in progress. A failed pull blocks only the pods that need the image.
		PullingImages: set != nil && slices.ContainsFunc(sidecarset.Images(set), func(image string) bool {
			state := s.node.images[image]
			return !state.Present && state.Failure == ""
		}),
	}
	for _, c := range s.pods.live() {
		if c.key.Cluster { // never matches, and a local pod may have its name
			continue
		}
		state := s.podState(name, c, now)
		if state.Injection == nil && set != nil && sidecarset.ReplacedByCanary(set, s.active, c.desired, in.Namespaces) {
			continue
		}
		if state.BlockReason == "" && set != nil {
			state.BlockReason = s.startBlockReason(name, c, now)
		}
		in.StabilizationPeriod = max(in.StabilizationPeriod, minready.StabilizationPeriod(c.startLatency()))
		in.Pods = append(in.Pods, state)
	}
	return in
}

// startBlockReason returns why the newest revision of a set cannot replace the working sidecars of a pod, or "" (INV-38).
func (s *sidecars) startBlockReason(name string, c *podInstance, now pod.Timestamp) string {
	latest, _ := s.histories[name].Latest()
	injection := c.sidecars[name]
	if !injection.LastReadyRevision.Equal(injection.Revision) || injection.Revision.Equal(pod.SidecarRevision{Name: latest.Name}) ||
		s.revisions.Of(injection.Revision) == nil || len(injection.ImmutableChanges) > 0 {
		return ""
	}
	next := &corev1.Pod{ObjectMeta: c.pod.ObjectMeta}
	next.Spec.Containers = s.revisions.ColdUpgradedContainers(injection.Revision, latest, s.latestConfigHashes(name, c))
	next.Spec.Volumes = slices.DeleteFunc(slices.Clone(latest.Set.Spec.Volumes), func(v corev1.Volume) bool {
		return slices.ContainsFunc(c.pod.Spec.Volumes, func(own corev1.Volume) bool { return own.Name == v.Name })
	})
	for container := range pod.Containers(&next.Spec) {
		if failure := s.node.images[container.Image].Failure; failure != "" {
			return container.Name + ": ErrImagePull: " + failure
		}
	}
	if len(next.Spec.Containers) > 0 && s.node.CheckObjects != nil {
		if err := s.node.CheckObjects(next); err != nil {
			s.wakeAt = pod.Earliest(s.wakeAt, now.Add(rolloutRetry))
			return err.Error()
		}
	}
	return ""
}

// podState returns the state of a pod as input for a SidecarSet rollout.
func (s *sidecars) podState(name string, c *podInstance, now pod.Timestamp) sidecarset.PodState {
	r := &c.report
	out := sidecarset.PodState{
		Pod: c.desired, Terminated: c.terminated() || r.Record.Stop != nil, Suspended: c.suspended != nil, Created: c.pod.CreationTimestamp.Time,
		// A report is stale if it is for another version or precedes the first observation.
		BlockReason: s.blockReason(name, c, now), StatusCurrent: r.Pod == c.pod && !r.Observed.TakenAt.IsZero(), InspectedAt: c.inspectedAt(),
	}
	if injection, ok := c.sidecars[name]; ok {
		out.Injection = &injection
	}
	out.Observe(sidecarset.PodView{
		Pod: c.pod, Observed: r.Observed, Status: r.Status, WaitingReasons: r.Waits, Record: r.Record, ConfigHash: s.node.ConfigHash, Now: now,
	})
	out.ConfigHashes = s.latestConfigHashes(name, c)
	return out
}

// cachedConfigHashes caches a result of latestConfigHashes, which runs a full injection.
type cachedConfigHashes struct {
	pod    *corev1.Pod
	hashes pod.ConfigHashes
}

// latestConfigHashes returns the configuration that the newest revision of a set would get in a pod.
func (s *sidecars) latestConfigHashes(name string, c *podInstance) pod.ConfigHashes {
	latest, _ := s.histories[name].Latest()
	if !sidecarset.MayRestartOnChange(c.pod, latest.Set) || !sidecarset.Matches(latest.Set, c.desired, s.node.Namespaces) {
		return nil
	}
	key := setPodKey{name, c.pod.UID}
	if s.configHashes[key].pod != c.pod {
		s.configHashes[key] = cachedConfigHashes{c.pod, sidecarset.ConfigHashesFor(c.desired, c.sidecars, latest, s.revisions, s.node.ConfigHash)}
	}
	return s.configHashes[key].hashes
}

// preparePodUpdate returns the sidecars that the pod has after an update. A set that is new to the pod must fit on the node.
func (s *sidecars) preparePodUpdate(name string, c *podInstance, update sidecarset.PodUpdate, now pod.Timestamp) (pod.Sidecars, error) {
	injections := maps.Clone(c.sidecars)
	if injections == nil {
		injections = pod.Sidecars{}
	}
	delete(injections, name)
	if update.To != nil {
		injections[name] = *update.To
	}
	injections = sidecarset.DeriveResourcesAndEnv(c.desired, injections, s.revisions)
	_, had := c.sidecars[name]
	if _, willHave := injections[name]; had || !willHave {
		return injections, nil
	}
	next, err := s.renderUpdate(c, c.desired, injections)
	if err != nil {
		return nil, err
	}
	return injections, s.checkResources(c, pod.WithResources(next, c.pod), now)
}

// finishPodUpdate unblocks the pod and returns the events of a successful sidecar update.
func (s *sidecars) finishPodUpdate(name string, c *podInstance, update sidecarset.PodUpdate) (out []Effect) {
	delete(s.blocked, setPodKey{name, c.pod.UID})
	for _, e := range update.Events {
		out = append(out, podEvent(c.pod, e.Type, e.Reason, e.Message))
		newest := s.latestRevisionName(name)
		if s.startedRollouts[name] != newest && (e.Reason == sidecarset.ReasonUpdate || e.Reason == sidecarset.ReasonInjected) {
			s.startedRollouts[name] = newest
			out = append(out, sidecarSetEvent(name, corev1.EventTypeNormal, "RolloutStarted", "Updating pods to revision "+newest))
		}
		if e.Type == corev1.EventTypeWarning {
			out = append(out, sidecarSetEvent(name, e.Type, e.Reason, "Pod "+update.Key.String()+": "+e.Message))
		}
	}
	return out
}

// finishRollout records the completion of a rollout once.
func (s *sidecars) finishRollout(name string, p sidecarset.Progress) []Effect {
	if s.startedRollouts[name] == "" || p.State != sidecarset.StateUpdated {
		return nil
	}
	delete(s.startedRollouts, name)
	return []Effect{sidecarSetEvent(name, corev1.EventTypeNormal, "RolloutComplete", "Revision "+s.latestRevisionName(name)+": "+p.Message)}
}

// checkResources returns insufficientResources if the node cannot fit the additional requests of next.
func (s *sidecars) checkResources(c *podInstance, next *corev1.Pod, now pod.Timestamp) error {
	request := []admission.Resize{admission.NewResize(c.pod, next, now)}
	v := admission.AdmitResizes(admission.AmountsOf(s.node.Allocatable), s.pods.admittedPods(), request)[0]
	if v.Reason == "" {
		return nil
	}
	return insufficientResources{next, v.Message}
}

// insufficientResources means that the additional containers of next do not fit on the node now.
type insufficientResources struct {
	next *corev1.Pod
	why  string
}

func (e insufficientResources) Error() string {
	return "cannot add containers to the running pod: " + e.why
}

// setPodKey identifies a set and a pod.
type setPodKey struct {
	set string
	uid types.UID
}

// blockedUpdate is a failed sidecar update. It applies while the pod and the set keep these versions.
type blockedUpdate struct {
	desired  *corev1.Pod
	revision string
	why      string
	next     *corev1.Pod // the pod that did not fit; nil for other causes
	retry    bool        // the node has changed since
}

// blockReason returns why the last sidecar update of a pod failed, or "" if it can be retried.
func (s *sidecars) blockReason(name string, c *podInstance, now pod.Timestamp) string {
	b := s.blocked[setPodKey{name, c.pod.UID}]
	if b.retry || b.desired != c.desired || b.revision != s.latestRevisionName(name) {
		return ""
	}
	if b.next != nil {
		if s.checkResources(c, b.next, now) == nil {
			return ""
		}
		s.wakeAt = pod.Earliest(s.wakeAt, now.Add(rolloutRetry))
	}
	return b.why
}

// block records a failed sidecar update and reports it once. replan means that the rollout may now choose another pod.
func (s *sidecars) block(name string, c *podInstance, err error, now pod.Timestamp) (out []Effect, replan bool) {
	b := blockedUpdate{desired: c.desired, revision: s.latestRevisionName(name), why: err.Error()}
	if insufficient, ok := errors.AsType[insufficientResources](err); ok {
		b.next = insufficient.next
		s.wakeAt = pod.Earliest(s.wakeAt, now.Add(rolloutRetry))
	}
	key := setPodKey{name, c.pod.UID}
	old := s.blocked[key]
	s.blocked[key] = b
	reported := old.desired == b.desired && old.revision == b.revision && (old.why == b.why || old.next != nil && b.next != nil)
	if !reported {
		out = append(out, podEvent(c.pod, corev1.EventTypeWarning, reasonInjection, fmt.Sprintf("SidecarSet %s: %v", name, err)))
	}
	return out, !reported || old.retry
}

// unblock allows all failed sidecar updates to be retried.
func (s *sidecars) unblock() {
	for key, b := range s.blocked {
		b.retry = true
		s.blocked[key] = b
	}
}

// forget drops the cached state of a removed pod.
func (s *sidecars) forget(uid types.UID) {
	maps.DeleteFunc(s.blocked, func(k setPodKey, _ blockedUpdate) bool { return k.uid == uid })
	maps.DeleteFunc(s.configHashes, func(k setPodKey, _ cachedConfigHashes) bool { return k.uid == uid })
}

// addPrePulls adds the images of a set, as each of its pods would pull them.
func (s *sidecars) addPrePulls(images map[string]pod.PrePullOptions, set *kruise.SidecarSet) {
	for _, c := range s.pods.live() {
		if !sidecarset.Matches(set, c.desired, s.node.Namespaces) {
			continue
		}
		p := &corev1.Pod{ObjectMeta: c.pod.ObjectMeta, Spec: *sidecarset.AsPodSpec(set)}
		p.Spec.ImagePullSecrets = slices.Concat(c.desired.Spec.ImagePullSecrets, set.Spec.ImagePullSecrets)
		needed := pod.NeededImages(p)
		for _, image := range sidecarset.Images(set) {
			addPrePull(images, image, s.node.withAccountSecrets(needed[image], c.desired))
		}
	}
}
