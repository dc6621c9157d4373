package sidecarset

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/hotupgrade"
	"nodelet.dev/nodelet/internal/controller/minready"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// podStep computes one step of one pod that has the set. It changes a copy of the pod's injection state.
type podStep struct {
	decider *decider
	pod     *PodState
	options kruise.Extension
	group   revision.ReleaseState // the release state of the pod's group, as this decision has updated it
	// unmanaged means that the set was deleted or no longer selects the pod, so no corrected revision will reach the pod.
	unmanaged bool

	injection pod.Injection // the pod's injection state after the step
	events    []plan.Event
	// rollbackRequested means that a hot-upgrade sidecar has asked for a rollback of the pod.
	rollbackRequested bool
	// restored lists the sidecars that failed after the handover, and so already have their previous revision again.
	restored []string
	// needsNewPod means that the pod cannot return to the last good revision in place.
	needsNewPod bool
}

func (d *decider) newPodStep(p *PodState, managed bool) *podStep {
	return &podStep{
		decider: d, pod: p, options: d.optionsFor(p), group: d.out.Groups.releaseStateFor(p.Pod), unmanaged: !managed, injection: *p.Injection,
	}
}

// advance takes the next step of an update in progress, and reports whether the injection state has changed.
func (s *podStep) advance() (changed bool) {
	changed = s.trackConfigHashes() || s.advanceHotUpgrades()
	if s.rollbackRequested {
		s.rollBackHotUpgrade()
		changed = true
	}
	if s.unmanaged {
		return changed
	}
	changed = changed || s.returnToGoodOrRetry()
	changed = s.trackAvailability() || changed
	return s.trackImmutableChanges() || changed
}

// advanceHotUpgrades passes the pod's latest report to the state machine of each hot-upgrade sidecar.
func (s *podStep) advanceHotUpgrades() (changed bool) {
	if !s.pod.isObservable() || !hotupgrade.InProgress(s.injection) {
		return false
	}
	before := s.injection.HotUpgrades
	sidecars := s.hotSidecars(before)
	for _, h := range sidecars {
		h.Advance(s.hotRollout())
		s.rollbackRequested = s.rollbackRequested || h.RollbackRequested
	}
	if s.newSlotsStayedReady(sidecars) && !s.rollbackRequested {
		for _, h := range sidecars {
			h.HandOver()
		}
	}
	s.collect(sidecars)
	return !reflect.DeepEqual(before, s.injection.HotUpgrades)
}

// hotRollout returns the facts about the pod and the rollout that the hot-upgrade state machine needs.
func (s *podStep) hotRollout() *hotupgrade.Rollout {
	r := &hotupgrade.Rollout{
		Timers: s, Options: s.options, Revisions: s.decider.Revisions,
		AssignedAt: s.injection.AssignedAt, Observable: s.pod.isObservable(), Unmanaged: s.unmanaged,
		OnTrial: !s.unmanaged && s.action().Unproven, TrialFailed: s.group.HasStopped(),
	}
	if !s.decider.out.Groups.isVerified(s.injection.Revision) { // only the first pod of a revision has to wait
		r.VerificationPeriod = s.decider.StabilizationPeriod
	}
	return r
}

// newSlotsStayedReady reports whether every new slot that still waits for its handover has been ready for long enough.
func (s *podStep) newSlotsStayedReady(sidecars []*hotupgrade.Sidecar) bool {
	all := true
	period := max(s.options.MinReady, s.decider.StabilizationPeriod)
	for _, h := range sidecars { // no early return: WasReadyFor also schedules the next decision
		switch {
		case hotupgrade.AwaitsNewSlot(h.Slots.State):
			all = false
		case hotupgrade.AwaitsHandover(h.Slots.State) && !s.WasReadyFor(h.Slots.Since, period):
			all = false
		}
	}
	return all
}

// hotSidecars combines the slots of each hot-upgrade sidecar with the observed state of their containers. The result is sorted
// by name.
func (s *podStep) hotSidecars(all map[string]pod.Slots) (out []*hotupgrade.Sidecar) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		out = append(out, &hotupgrade.Sidecar{
			Name:          name,
			Slots:         all[name],
			Containers:    s.pod.slotContainers(name),
			Now:           s.decider.Now,
			UnusedVersion: s.decider.HotUpgradeVersion,
		})
	}
	return out
}

// collect stores the slots of the given sidecars in the pod's injection state, in place of all earlier slots. It also collects
// the events and other results of the sidecars' actions.
func (s *podStep) collect(sidecars []*hotupgrade.Sidecar) {
	s.injection.HotUpgrades = nil
	if len(sidecars) > 0 {
		s.injection.HotUpgrades = map[string]pod.Slots{}
	}
	for _, h := range sidecars {
		s.injection.HotUpgrades[h.Name] = h.Slots
		s.events = append(s.events, h.Events...)
		if h.RestoreCause != "" {
			s.injection.Cause = h.RestoreCause
			s.restored = append(s.restored, h.Name)
		}
		if h.Started || h.RestoreCause != "" {
			s.decider.out.UsedHotUpgradeVersion = true
		}
	}
}

// assignRevision starts the update of the pod to a revision, and starts a new progress deadline. Only hot-upgrade sidecars need
// to be told, because the specs of cold-upgrade sidecars are derived directly from the injection's revision.
func (s *podStep) assignRevision(revision pod.SidecarRevision) {
	inj := &s.injection
	before, after := s.decider.Revisions.Of(inj.Revision), s.decider.Revisions.Of(revision)
	replaced := coldImageChanges(*inj, before, after)

	sidecars := s.hotSidecars(injection.NewSlots(after, revision, inj.HotUpgrades))
	for _, h := range sidecars {
		h.Assign(revision, s.hotRollout(), slices.Contains(s.restored, h.Name))
		if h.Started {
			replaced = append(replaced, h.StandbyName())
		}
	}
	s.collect(sidecars)
	s.recordLastImages(replaced)

	inj.Retained = injection.RetainedAnnotations(*inj, before, after)
	inj.Revision = revision
	inj.AssignedAt = s.decider.Now
	inj.Failed = false
	inj.ImmutableChanges = nil
	inj.ImmutableSince = pod.Timestamp{}
}

// coldImageChanges returns the cold-upgrade sidecars whose image differs between two versions of a set.
func coldImageChanges(inj pod.Injection, before, after *kruise.SidecarSet) (names []string) {
	for _, name := range injection.LongRunningNames(after) {
		_, hot := inj.HotUpgrades[name]
		old := kruise.FindContainer(before, name)
		if !hot && old != nil && old.Image != kruise.FindContainer(after, name).Image {
			names = append(names, name)
		}
	}
	return names
}

// recordLastImages records the image IDs of containers that are about to be replaced. The pod's annotation AnnotationInPlace
// publishes them.
func (s *podStep) recordLastImages(containers []string) {
	images := map[string]string{}
	maps.Copy(images, s.injection.LastImages)
	for _, name := range containers {
		if id := s.pod.Containers[name].ImageID; id != "" {
			images[name] = id
		}
	}
	s.injection.LastImages = images
}

// stayedReady reports whether a pod has been available with the revision that it has now.
func stayedReady(inj pod.Injection) bool { return inj.LastReadyRevision.Equal(inj.Revision) }

// trackAvailability records that the pod has become available with its revision, so that a later hot upgrade can be rolled back
// to that revision. It also marks the pod as failed, and reports an event, if the pod misses the progress deadline. That covers
// a pod that blocks the rollout although package revision fails no revision, as in a first install.
func (s *podStep) trackAvailability() (changed bool) {
	d, inj := s.decider, &s.injection
	if stayedReady(*inj) || s.pod.Suspended || s.pod.DownByWorkload || hotupgrade.InProgress(*inj) || !d.slotsConsistent(*inj) {
		return false
	}
	state := *s.pod
	state.Injection = inj
	readySince := d.podToJudge(&state).ReadySince
	switch {
	case !readySince.IsZero() && s.WasReadyFor(readySince, s.minReady()):
		inj.LastReadyRevision, inj.Failed = inj.Revision, false
		return true
	case readySince.IsZero() && !inj.Failed && !s.deadlineIsPending() && s.DeadlinePassed(inj.AssignedAt):
		inj.Failed = true
		s.warnf(hotupgrade.ReasonFailed, "The pod did not become ready with revision %s of SidecarSet %s within the progress deadline",
			inj.Revision, d.Name)
		return true
	}
	return false
}

// minReady returns how long the pod must be ready before the rollout continues. The first pod in which a revision replaces
// something that was running must be ready for the stabilization period. All other pods must be ready for min-ready-seconds. If
// the set has the annotation min-ready-seconds, its value applies to the first pod too.
func (s *podStep) minReady() time.Duration {
	d, inj := s.decider, s.injection
	replaces := inj.IntoRunningPod || !inj.LastReadyRevision.IsZero()
	isFirst := s.action().Unproven || (replaces && !d.out.Groups.isVerified(inj.Revision))
	switch {
	case !isFirst:
		return s.options.MinReady
	case d.latest.Set.Annotations[kruise.AnnotationMinReady] == "":
		return d.StabilizationPeriod
	}
	return s.options.MinReady
}

func (s *podStep) action() revision.Action {
	return s.group.ActionFor(s.pod.Pod.Name, "", revision.Reached)
}

// deadlineIsPending reports whether package revision has yet to decide if the revision meets its deadline. That deadline begins
// only when the containers start, so it may end later than the deadline that runs from the assignment of the revision.
func (s *podStep) deadlineIsPending() bool {
	d := s.decider
	aboutToStart := !d.runsCurrentSpec(s.pod, s.injection) && d.waitMessage(s.pod, s.injection) == ""
	if s.group.HasStopped() {
		return false
	}
	return s.group.DeadlineRuns() || (aboutToStart && s.action().OnTrial)
}

// trackImmutableChanges records the fields that keep the pod from getting the latest revision, and reports them once.
func (s *podStep) trackImmutableChanges() (changed bool) {
	fields := s.decider.blockingFields(s.pod, s.injection, s.decider.latest.Set)
	if slices.Equal(fields, s.injection.ImmutableChanges) {
		return false
	}
	s.injection.ImmutableChanges = fields
	s.injection.ImmutableSince = s.decider.Now
	if len(fields) > 0 {
		s.warnf(ReasonNotUpgradable,
			"SidecarSet %s cannot update the running pod to its newest revision: %s cannot change",
			s.decider.Name, strings.Join(fields, ", "))
	}
	return true
}

// WasReadyFor reports whether an inspection has confirmed that the pod has been ready for the given time. If not, it schedules
// the decision or the inspection that can confirm it.
func (s *podStep) WasReadyFor(readySince pod.Timestamp, wait time.Duration) bool {
	readiness := minready.Readiness{Pod: pod.KeyOf(s.pod.Pod), ReadySince: readySince, InspectedAt: s.pod.InspectedAt}
	return s.decider.out.WasReadyFor(readiness, wait, s.decider.Now)
}

// DeadlinePassed reports whether a progress deadline that began at start has passed. A new sandbox, as after a reboot,
// starts the deadline again, because a stopped pod cannot become ready.
func (s *podStep) DeadlinePassed(start pod.Timestamp) bool {
	sandbox := cmp.Or(s.pod.SandboxCreated, s.decider.Now.Add(-s.decider.Now.Boot)) // if that time is unknown, the boot
	// A start time from an earlier boot always precedes the sandbox, even if the clock has been set back since.
	if start.BootID != sandbox.BootID || start.Before(sandbox) {
		start = sandbox
	}
	return s.Elapsed(start, s.options.Deadline)
}

// Elapsed reports whether age has passed, and otherwise schedules a decision for that time.
func (s *podStep) Elapsed(since pod.Timestamp, age time.Duration) bool {
	return s.decider.out.Elapsed(since, age, s.decider.Now)
}

func (s *podStep) warnf(reason, format string, args ...any) {
	s.events = append(s.events, plan.Event{Type: corev1.EventTypeWarning, Reason: reason, Message: fmt.Sprintf(format, args...)})
}
