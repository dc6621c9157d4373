package controller

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/minready"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podmanager"
)

// setsToAdvance returns the SidecarSets to advance. ready is false if rollout steps cannot be persisted now.
func (s *sidecars) setsToAdvance(diskErr error, now pod.Timestamp) (names []string, ready bool) {
	s.wakeAt = pod.Timestamp{}
	switch {
	case !s.pods.RuntimeListed || len(s.histories) == 0:
		return nil, true
	case s.hasUnsaved() || s.stored.failed || diskErr != nil:
		s.retryLater(now)
		return nil, false
	}
	return slices.Sorted(maps.Keys(s.histories)), true
}

// retryLater schedules another rollout step. It is for an obstacle that may go away without any event that would trigger a step.
func (s *sidecars) retryLater(now pod.Timestamp) {
	s.wakeAt = pod.Earliest(s.wakeAt, now.Add(rolloutRetry))
}

// stepRollout returns the next decision for a set. It adds the images that the set's rollout needs to the map images, so that
// they are pulled in advance.
func (s *sidecars) stepRollout(name string, images map[string]prereq.PrePullOptions, now pod.Timestamp) sidecarset.Decision {
	s.discardOutdated()
	if completed := s.completed[name]; completed != nil && !completed.WakeAt.Reached(now) {
		s.wakeAt = pod.Earliest(s.wakeAt, completed.WakeAt) // for example, the end of a trial
		return completed.Decision
	}
	delete(s.completed, name)
	set := s.find(name)
	in := s.rolloutInput(name, set, now)
	decision := sidecarset.Decide(in)
	s.wakeAt = pod.Earliest(s.wakeAt, decision.WakeAt)
	if decision.UsedHotUpgradeVersion && !s.hotUpgradeVersions.use(in.HotUpgradeVersion) {
		decision.PodUpdates = nil // a later step decides them again, once the hot-upgrade version is stored
	}
	if latest, _ := s.histories[name].Latest(); !maps.EqualFunc(latest.Groups, decision.Groups, sameReleaseState) {
		s.storeGroups(name, decision.Groups)
	}
	if set == nil {
		return decision // a deleted set only finishes the updates in progress
	}

	if slices.ContainsFunc(in.Pods, func(p sidecarset.PodState) bool { return p.BlockReason != "" }) {
		since := cmp.Or(in.BlockedSince, now)
		s.blockedSince[s.latestRevisionName(name)] = since
		if deadline := since.Add(kruise.ExtensionOf(set).Deadline); !deadline.Reached(now) {
			s.wakeAt = pod.Earliest(s.wakeAt, deadline) // to publish that the rollout has failed
		}
	} else {
		delete(s.blockedSince, s.latestRevisionName(name))
		if isRolloutComplete(decision) {
			s.rememberCompletedRollout(name, decision)
		}
	}
	if decision.Status.UpdatedPods < decision.Status.MatchedPods {
		s.addPrePulls(images, set)
	}
	return decision
}

// rolloutInput describes a set and all local pods to [sidecarset.Decide]. set is nil if it was deleted.
func (s *sidecars) rolloutInput(name string, set *kruise.SidecarSet, now pod.Timestamp) sidecarset.Input {
	in := sidecarset.Input{
		Name:              name,
		History:           s.histories[name],
		Deleted:           set == nil,
		Revisions:         s.revisions,
		Namespaces:        s.node.Namespaces,
		BlockedSince:      s.blockedSince[s.latestRevisionName(name)],
		HotUpgradeVersion: s.hotUpgradeVersions.next(now),
		Now:               now,
		Values:            s.valuesOf,
		GroupExists:       s.groupExists,
		Spare:             s.spare,
		Neighbours:        s.workloads.neighbours,
	}
	if set != nil {
		// Wait for pulls in progress. A failed pull blocks only the pods that need the image.
		in.PullingImages = s.node.IsPulling(injection.Images(set))
	}
	for _, instance := range s.pods.Live() {
		if instance.Key.Cluster { // no set matches a cluster's pod, and a local pod may have the same name
			continue
		}
		state := s.podState(name, instance, now)
		if set != nil {
			if state.Injection == nil && injection.ReplacedByCanary(set, s.active, instance.Desired, in.Namespaces) {
				continue
			}
			if state.BlockReason == "" {
				cause := s.startBlockReason(name, instance, state.ConfigHashes, now)
				state.BlockReason, state.Awaited = cause.String(), cause.Awaited
			}
		}
		// Only pods that have the set count, because a change to another pod does not discard the set's cached decision.
		if state.Injection != nil {
			in.StabilizationPeriod = max(in.StabilizationPeriod, minready.StabilizationPeriod(instance.StartLatency()))
		}
		in.Pods = append(in.Pods, state)
	}
	return in
}

// startBlockReason returns why the containers of a set's latest revision cannot start in a working pod, or the zero value.
// hashes identifies the configuration that the pod would get with that revision.
func (s *sidecars) startBlockReason(name string, instance *podmanager.Instance, hashes pod.ConfigHashes, now pod.Timestamp) pod.Cause {
	latest, _ := s.histories[name].Latest()
	containers := s.disruptiveContainers(latest, instance, hashes)
	if len(containers) == 0 {
		return pod.Cause{}
	}
	next := &corev1.Pod{ObjectMeta: pod.WithoutDirectives(instance.Pod).ObjectMeta, Spec: corev1.PodSpec{Containers: containers}}
	next.Spec.Volumes = slices.DeleteFunc(slices.Clone(latest.Set.Spec.Volumes), func(v corev1.Volume) bool {
		return slices.ContainsFunc(instance.Pod.Spec.Volumes, func(own corev1.Volume) bool { return own.Name == v.Name })
	})
	why, poll := s.node.CannotStartSidecars(next, now)
	if poll {
		s.retryLater(now)
	}
	return why
}

// disruptiveContainers returns the containers of the latest revision whose start would make a working pod unready until they
// run. Those are the containers of a set that is being added to the pod, and the containers that get a cold upgrade.
func (s *sidecars) disruptiveContainers(
	latest sidecarset.Revision, instance *podmanager.Instance, hashes pod.ConfigHashes,
) []corev1.Container {
	if s.awaitsInjection(latest.Set, instance) {
		return injection.AsPodSpec(latest.Set).Containers
	}
	inj := instance.Sidecars[latest.Set.Name]
	// Sidecars that were never ready are replaced at once, so that a fix or a revert does not wait.
	working := s.revisions.Of(inj.Revision) != nil && inj.LastReadyRevision.Equal(inj.Revision)
	updatable := !inj.Revision.Equal(pod.SidecarRevision{Name: latest.Name}) && len(inj.ImmutableChanges) == 0
	if !working || !updatable {
		return nil
	}
	// Only a cold upgrade stops a container before its successor runs.
	return sidecarset.ColdUpgradedContainers(s.revisions, inj.Revision, pod.SidecarRevision{Name: latest.Name}.WithConfigHashes(hashes))
}

// podState returns the state of a pod as input for a SidecarSet rollout.
func (s *sidecars) podState(name string, instance *podmanager.Instance, now pod.Timestamp) sidecarset.PodState {
	out := sidecarset.PodState{
		View:          viewOf(instance),
		Pod:           instance.Desired,
		StatusCurrent: instance.IsReportCurrent(),
		ConfigHashes:  s.latestConfigHashes(name, instance.Desired, instance.Sidecars),
		BlockReason:   s.blockReason(name, instance, now),
		Terminated:    instance.Terminated() || instance.Report.Record.Stop != nil,
		StoppedByUser: instance.IsStoppedByUser(),
		ReadySince:    instance.ReadySince(),
		Created:       instance.Pod.CreationTimestamp.Time,
	}
	owner, _ := apps.OwnerOf(instance.Desired)
	plan := s.workloads.plans[owner]
	out.IsChanging = instance.IsPostponed() || plan != nil && apps.RolloutPhase(owner.Kind, &plan.Status) == apps.RolloutProgressing
	out.IgnoresMountedSecrets = instance.Pod.Annotations[pod.RestartOnChangeAnnotation] == "true"
	pinned := s.pinnedSets(instance.Desired)
	if pinned.Excludes(name) {
		out.Excluded = s.exclusion(name, instance.Desired)
	}
	if inj, ok := instance.Sidecars[name]; ok {
		out.Injection = &inj
		out.Required = !s.selects(name, instance.Desired) &&
			(pinned.Requires(name) || s.awaitsSuccessor(name, instance) || s.awaitsTrialOfRemoval(name, instance))
		out.Release = s.pendingRelease(instance.Desired)
		out.DownByWorkload = !instance.IsReady() && s.workloads.keepsFailedRevision(instance)
		out.OthersOnTrial = s.othersOnTrial(name, instance)
		out.Describe = func(container string) revision.Container { return s.describeSidecar(instance, container) }
	}
	out.Observe(sidecarset.PodView{Report: s.containerReport(instance), ConfigHash: s.node.ConfigHash, Now: now})
	return out
}

// latestConfigHashes returns the hashes of the configuration that the sidecars of a set's latest revision would read in a pod.
// It covers only the sidecars that restart when their configuration changes.
func (s *sidecars) latestConfigHashes(name string, desired *corev1.Pod, injections pod.Sidecars) pod.ConfigHashes {
	latest, _ := s.histories[name].Latest()
	if !s.revisions.MayRestartOnChange(desired, injections, latest.Set) || !injection.Matches(latest.Set, desired, s.node.Namespaces) {
		return nil
	}
	return injection.ConfigHashesFor(desired, injections, latest.Version(), s.revisions, s.node.ConfigHash)
}

// preparePodUpdate returns the sidecars that the pod has after an update. A set that is new to the pod must fit on the node.
func (s *sidecars) preparePodUpdate(name string, instance *podmanager.Instance, update sidecarset.PodUpdate) (pod.Sidecars, error) {
	injections := maps.Clone(instance.Sidecars)
	if injections == nil {
		injections = pod.Sidecars{}
	}
	_, had := injections[name]
	maps.DeleteFunc(injections, func(other string, _ pod.Injection) bool {
		return other == name || (!had && s.isLeaving(other, instance))
	})
	if update.To != nil {
		injections[name] = *update.To
	}
	injections = injection.DeriveResourcesAndEnv(instance.Desired, injections, s.revisions)
	if _, willHave := injections[name]; had || !willHave {
		return injections, nil
	}
	next, err := s.manager.WithAddedSidecars(instance, injections)
	if err != nil {
		return nil, err
	}
	if why := s.manager.CannotGrow(instance, next); why != "" {
		return nil, insufficientResources{next, why}
	}
	return injections, nil
}

// finishPodUpdate unblocks the pod and returns the events of a successful sidecar update.
func (s *sidecars) finishPodUpdate(name string, instance *podmanager.Instance, update sidecarset.PodUpdate) (out []podmanager.Effect) {
	delete(s.blocked, setPodKey{name, instance.Pod.UID})
	for _, e := range update.Events {
		out = append(out, podmanager.PodEvent(instance.Pod, e.Type, e.Reason, e.Message))
		newest := s.latestRevisionName(name)
		startsUpdate := e.Reason == sidecarset.ReasonUpdate || e.Reason == sidecarset.ReasonInjected
		if startsUpdate && s.startedRollouts[name] != newest {
			s.startedRollouts[name] = newest
			out = append(out, sidecarSetEvent(name, corev1.EventTypeNormal, "RolloutStarted", "Updating pods to revision "+newest))
		}
		if e.Type == corev1.EventTypeWarning {
			out = append(out, sidecarSetEvent(name, e.Type, e.Reason, "Pod "+update.Key.String()+": "+e.Message))
		}
	}
	return out
}

// recordCompletion returns the event RolloutComplete when a rollout has completed. It returns the event only once for each
// rollout.
func (s *sidecars) recordCompletion(name string, p sidecarset.Progress) []podmanager.Effect {
	if s.startedRollouts[name] == "" || p.State != sidecarset.StateUpdated {
		return nil
	}
	delete(s.startedRollouts, name)
	message := "Revision " + s.latestRevisionName(name) + ": " + p.Message
	return []podmanager.Effect{sidecarSetEvent(name, corev1.EventTypeNormal, "RolloutComplete", message)}
}

// addPrePulls adds the images of a set to the map images, with the pull options and credentials of each pod that the set
// selects.
func (s *sidecars) addPrePulls(images map[string]prereq.PrePullOptions, set *kruise.SidecarSet) {
	for _, instance := range s.pods.Live() {
		if !injection.Matches(set, instance.Desired, s.node.Namespaces) {
			continue
		}
		p := &corev1.Pod{ObjectMeta: pod.WithoutDirectives(instance.Pod).ObjectMeta, Spec: *injection.AsPodSpec(set)}
		p.Spec.ImagePullSecrets = slices.Concat(instance.Desired.Spec.ImagePullSecrets, set.Spec.ImagePullSecrets)
		needed := prereq.NeededImages(p)
		for _, image := range injection.Images(set) {
			podmanager.AddPrePull(images, image, s.node.WithAccountSecrets(needed[image], instance.Desired))
		}
	}
}
