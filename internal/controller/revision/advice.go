package revision

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// This file derives the advice after a failure from its cause.

// Manifest is what advice needs to know about a workload or a SidecarSet, as the user has declared it.
type Manifest struct {
	// Restart is the command that retries the release, or "".
	Restart string
	// Deadline names the field or the annotation that sets the deadline, or is "" if the kind has none.
	Deadline string
	// Containers have the images as the manifest names them.
	Containers []corev1.Container
	// CouldCopyClaim means that the workload does not use [pod.RollbackVolumeAnnotation], although that would cover all its data.
	CouldCopyClaim bool
	// IsPlainRestart means that the manifest is the manifest of the good revision, and that the release is a restart.
	IsPlainRestart bool
}

// sinceFailure is what the pods show while a failure is reported. It only serves messages.
type sinceFailure struct {
	// GoodIsAvailable means that a pod which went back is available now.
	GoodIsAvailable bool
	// GoodHasCrashed means that a container of a good revision has crashed since the state began.
	GoodHasCrashed bool
	// GoodIsStuck means that a pod which went back cannot start, or has missed the deadline.
	GoodIsStuck bool
	// StillRuns means that the pod which has missed the deadline keeps the release, and that it has not crashed.
	StillRuns bool
}

func (j *judge) observeSinceFailure() (out sinceFailure) {
	if j.Published() == nil {
		return out
	}
	isRecent := func(crash Crash) bool { return !crash.Clean && !crash.At.Before(j.Observed.Since) }
	hasCrashed := func(c Container) bool { return slices.ContainsFunc(c.Crashes, isRecent) }
	isRunning := func(c Container) bool { return !c.RunningSince.IsZero() }
	for _, p := range j.pods(func(p *Pod) bool { return !p.Suspended }) {
		crashed := slices.ContainsFunc(p.Containers, hasCrashed)
		switch {
		case j.RunsGood(p):
			out.GoodHasCrashed = out.GoodHasCrashed || crashed
			if j.State == Restored {
				v, _ := j.healthOf(p)
				out.GoodIsAvailable = out.GoodIsAvailable || j.isAvailable(p)
				out.GoodIsStuck = out.GoodIsStuck || v == blocked && !j.mayBeAdmittedSoon(p) || v == broken || v == overdue
			}
		case j.State == NoRollback && j.Failure.Overdue && p.name() == j.Failure.Pod:
			out.StillRuns = !crashed && slices.ContainsFunc(p.Containers, isRunning)
		}
	}
	return out
}

// mayBeAdmittedSoon reports whether a pod has only just begun to wait for admission. Every new pod does so for a moment.
func (j *judge) mayBeAdmittedSoon(p *Pod) bool {
	since := j.Observed.BlockedSince
	return p.Unadmitted && (since.IsZero() || !j.elapsed(since, maxBlockedTime))
}

// SpecialAdvice returns the steps that help if the program is correct after all, or "". They come before [ReleaseState.GeneralAdvice].
func (rs *ReleaseState) SpecialAdvice(m Manifest) string {
	f := rs.Failure
	switch {
	case f == nil:
		return ""
	case rs.keepsOngoingRepair() && f.StoppedByProbe:
		return "remove the liveness and startup probes for the repair, because they restart its container"
	case rs.keepsOngoingRepair():
		return "finish the repair"
	case f.StoppedByProbe && !rs.Release.WasAvailable:
		return "if the program only starts slowly or migrates data, give it a startupProbe that allows enough time"
	case !f.Overdue:
		return ""
	}
	return rs.adviceAfterDeadline(m)
}

// adviceAfterDeadline returns the SpecialAdvice for a release that has missed its deadline without crashing.
func (rs *ReleaseState) adviceAfterDeadline(m Manifest) string {
	f := rs.Failure
	retry := "" // an edit of the deadline or of a Service begins no release
	if rs.State == Restored && m.Restart != "" {
		retry = " and run " + m.Restart
	}
	var steps []string
	if f.ListenedElsewhere != "" {
		steps = append(steps, "the pod listened on "+f.ListenedElsewhere+
			", so make it listen on the target port of 0.0.0.0, or correct targetPort"+retry)
	}
	switch {
	case rs.SinceFailure.StillRuns && m.Deadline != "":
		steps = append(steps, "the program still runs, so wait if it is slow or migrates data, and raise "+m.Deadline+" for the next release")
	case rs.SinceFailure.StillRuns:
		steps = append(steps, "the program still runs, so wait if it is slow or migrates data")
	case rs.State == Restored && m.Deadline != "":
		steps = append(steps, "if the program only starts slowly, raise "+m.Deadline+retry)
	}
	if f.DidNotListen && f.ListenedElsewhere == "" {
		steps = append(steps, "if the program is not meant to listen any more, remove its Service"+retry)
	}
	return strings.Join(steps, "; ")
}

// GeneralAdvice returns what to do if the release is at fault, or if it was refused.
func (rs *ReleaseState) GeneralAdvice(m Manifest) string {
	if rs.LacksRoom() {
		return waysToMakeRoom(m)
	}
	if m.IsPlainRestart && rs.Failure != nil && len(m.KnownChanges(&rs.Failure.RevisionFailure)) == 0 {
		return "the manifest is unchanged, so check what the program needs at its start, such as a database, its data or a Secret"
	}
	// The previous version may be unable to read the data, or may only wait.
	revertMayNotHelp := rs.KeepsFailedPods() && !rs.keepsOngoingRepair()
	switch hasNewBuild := len(rs.earlierBuilds(m)) > 0; {
	case hasNewBuild && revertMayNotHelp:
		return "push a corrected build"
	case hasNewBuild:
		return "push a corrected build, or " + rs.wayBack(m)
	case revertMayNotHelp:
		return "correct the release"
	}
	return "correct or revert the release"
}

// wayBack says how the user makes the manifests declare the good revision. A revert does not move a tag back.
func (rs *ReleaseState) wayBack(m Manifest) string {
	builds := rs.earlierBuilds(m)
	if len(builds) == 0 {
		return "revert the manifests"
	}
	nameBuilds := "name the earlier build in the manifests as " + strings.Join(builds, " and ")
	if len(builds) < len(rs.Failure.Changed) {
		return "revert the other changes and " + nameBuilds
	}
	return nameBuilds
}

// earlierBuilds names the good build of each tag that the manifests have kept, and that has moved to another build.
func (rs *ReleaseState) earlierBuilds(m Manifest) (builds []string) {
	if rs.Failure == nil {
		return nil
	}
	for i := range m.Containers {
		tag, good := m.Containers[i].Image, rs.LastGood().Containers[m.Containers[i].Name]
		hasMoved := slices.ContainsFunc(rs.Failure.Changed, func(c apps.Change) bool {
			return (c.What == apps.ChangedImage || c.What == changedBuild) && pod.TagOf(c.Name) == tag
		})
		switch {
		case !hasMoved || pod.TagOf(good.Image) != tag:
		case good.Image != tag:
			builds = append(builds, good.Image)
		case good.ImageDigest != "":
			builds = append(builds, tag+"@"+good.ImageDigest)
		default: // the build came from an archive
			builds = append(builds, tag+" under a tag of its own")
		}
	}
	slices.Sort(builds)
	return slices.Compact(builds)
}
