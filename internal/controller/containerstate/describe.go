// Package containerstate interprets what a pod's worker reports about a container. Workloads and SidecarSets share these
// rules, so that both rollouts judge a container alike. It has no side effects.
package containerstate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// Report is a worker's latest report, with the version of the pod that the worker has been given.
type Report struct {
	podsync.Report
	// Current is false until the worker has reported on the version of the pod that it was last given. While Current is false, the
	// errors in the report may concern the previous version.
	Current bool
	// NotListening means that the pod listens on none of its target ports, and so does not serve even if it is ready.
	NotListening bool
	// Objects provides the ConfigMaps and Secrets that the containers read. It may be nil.
	Objects values.Objects
	HashKey values.Key
}

// Describe returns the state of the named container, in the form that package revision needs to judge the container's revision.
func (r *Report) Describe(name string) revision.Container {
	out := revision.Container{Name: name, NameInPod: name, PodUID: r.Pod.UID}
	spec, kind := pod.Find(&r.Pod.Spec, name)
	if spec == nil {
		return out
	}
	out.Spec, out.Image = spec, spec.Image
	out.SpecHash = pod.WholeContainerHash(spec)
	imageVolumes, inits := pod.CodeSources(&r.Pod.Spec, spec)
	out.Images, out.ImageVolumes, out.Suppliers = pod.ImagesOf(&r.Pod.Spec, spec), fmt.Sprint(imageVolumes), inits
	out.Init = kind == pod.KindInit
	out.HasData = pod.WritesDurableVolume(&r.Pod.Spec, spec)
	r.addExits(spec, &out)
	r.addInstance(spec, &out)
	r.addCheckResult(&out)

	record := r.Record.Container(name)
	// A failure stays in the record until the next attempt, so it may stem from a previous version of the pod. It concerns this
	// version only if the worker reports that the container is in back-off for that failure.
	if f := record.Failure; r.Current && cannotBeCreated(f) && r.waitsFor(name, f.Reason, f.Message) {
		out.CreateError = record.Failure.Message
	}
	out.Pulling = !out.Started && (r.waitsFor(name, "ContainerCreating", "") || plan.IsPullFailureOf(record.Failure, spec.Image))
	if f := r.blocked(spec); f != nil {
		out.Blocked, out.Awaited = cmp.Or(f.Cause.String(), f.Message), f.Cause.Awaited
	}
	if r.NotListening || !podutil.IsPodReadyConditionTrue(*r.Status) {
		out.Next = r.NextInputs(spec)
		out.StartingSibling = r.startingSibling(name)
	}
	if stuck := out.CreateError != "" || out.Blocked != ""; stuck && out.RunningSince.IsZero() && !out.Ready {
		// The container cannot start, so no instance shows which image and values it is trying to start from. Earlier instances may
		// have had other inputs. Describe the next instance instead.
		out.ID, out.LongestRun = "", 0
		out.Inputs = out.Next
		out.TagLost = r.hasLostTag(spec)
		if out.CreateError != "" {
			out.ImageID = record.Pulled.Ref
		}
	}
	if r.leavesValuesToRestart(out) {
		out.Next = pod.Inputs{}
	}
	return out
}

// addCheckResult adds the worker's answer to a check. A report that is not current may answer a request that has been withdrawn.
func (r *Report) addCheckResult(out *revision.Container) {
	record := r.Record.Container(out.Name)
	out.HasNoChange = r.Current && record.Check == pod.NoChange
	if r.Current && record.Check == pod.FoundChange {
		out.Change = record.Baseline.Change
	}
}

// leavesValuesToRestart reports whether edited values must not restart a container while a requested restart makes its pod unready.
// A container that waits for its turn would restart twice. A completed init container would need a new pod, which loses the emptyDirs
// that the template asks to keep.
func (r *Report) leavesValuesToRestart(c revision.Container) bool {
	if c.Init {
		return c.Ready && !r.Record.Restart.Finished() && pod.AlwaysSwaps(r.Pod)
	}
	latest, _ := r.latestInstance(c.Name)
	return !c.RunningSince.IsZero() && r.Record.Restart.Replaces(latest)
}

// hasLostTag reports whether a container cannot start because its tag cannot be pulled, and pinning the good revision's image
// could help. It is false if the container already has a pinned image. It is false if the pod reads a removed Secret, because the
// pin would bring back the revoked Secret along with the image. It is also false with the pull policy Always, where the fallback
// to the local image decides instead.
func (r *Report) hasLostTag(spec *corev1.Container) bool {
	return plan.IsPullFailureOf(r.Record.Container(spec.Name).Failure, spec.Image) && pod.PinOf(r.Pod, spec.Name).ImageID == "" &&
		spec.ImagePullPolicy != corev1.PullAlways && (r.Objects == nil || !values.ReadsRemovedSecrets(r.Pod, r.Objects))
}

func (r *Report) waitsFor(container, reason, message string) bool {
	return slices.ContainsFunc(r.Waits, func(w pod.Wait) bool {
		return w.Container == container && w.Reason == reason && w.Message == message
	})
}

// NextInputs returns the values that a container would start from now.
func (r *Report) NextInputs(spec *corev1.Container) pod.Inputs {
	if r.Objects == nil {
		return pod.Inputs{}
	}
	return values.Inputs(r.Pod, spec, r.Objects, r.HashKey)
}

// addExits adds to out what the container's last two recorded exits show. It skips an exit whose instance had another spec than
// the present spec. Of an instance that belongs to an earlier release, it adds only ExitedID and ExitedInputs: that instance has
// other inputs than the latest instance, or another version has run since, as when a swap is undone.
func (r *Report) addExits(spec *corev1.Container, out *revision.Container) {
	record := r.Record.Container(spec.Name)
	latest, _ := r.latestInstance(spec.Name)
	for _, exit := range []*pod.Exit{record.Previous, record.Exit} {
		if exit == nil || !r.hasSpec(exit.Hash, spec) {
			continue
		}
		out.ExitedID, out.ExitedInputs = exit.ContainerID, exit.Inputs
		if exit.Inputs.Differs(latest.Inputs) || r.otherVersionRanSince(exit, spec) {
			continue
		}
		out.ID, out.Inputs = exit.ContainerID, exit.Inputs
		out.Started = r.inLiveSandbox(exit.SandboxID) || r.inAbandonedSandbox(exit) // the new sandbox does not restart the deadline
		out.Ready = r.inLiveSandbox(exit.SandboxID) && out.Init && exit.ExitCode == 0 && !exit.Replaced
		if !exit.StartedAt.IsZero() && exit.Reason != pod.ReasonStatusUnknown {
			out.LongestRun = max(out.LongestRun, exit.FinishedAt.Sub(exit.StartedAt))
		}
		if r.isCrash(exit, spec) {
			out.Crashes = append(out.Crashes, describeCrash(exit, spec))
		}
	}
}

// otherVersionRanSince reports whether a container has run with another spec or other inputs after an exit with the present spec.
func (r *Report) otherVersionRanSince(exit *pod.Exit, spec *corev1.Container) bool {
	last := r.Record.Container(spec.Name).Exit
	return last != nil && (!r.hasSpec(last.Hash, spec) || last.Inputs.Differs(exit.Inputs))
}

// latestInstance returns the latest instance of a container, if the runtime still has it. After a power failure, the runtime may
// have only an earlier instance, whose image and values must not look like a new start.
func (r *Report) latestInstance(name string) (latest pod.Container, exists bool) {
	latest, exists = r.Observed.Latest(name)
	if exit := r.Record.Container(name).Exit; exit != nil && exit.Attempt > latest.Attempt && !latest.Live() {
		return pod.Container{}, false
	}
	return latest, exists
}

func (r *Report) addInstance(spec *corev1.Container, out *revision.Container) {
	latest, exists := r.latestInstance(spec.Name)
	out.LogPath = latest.LogPath
	if !exists || !r.hasSpec(latest.Hash, spec) {
		return
	}
	out.ID, out.Inputs, out.Uses = latest.ID, latest.Inputs, latest.Uses
	_, out.ImageDigest, _ = strings.Cut(latest.ImageID, "@")
	if latest.State == pod.StateRunning {
		record := r.Record.Container(spec.Name)
		out.Started = true
		out.Ready = !out.Init && record.IsReady(spec, latest.ID)
		out.RunningSince = latest.StartedAt
	}
	if out.ConfigMaps == "" && r.Objects != nil && pod.SameHash(latest.Uses, r.HashKey.StartupHash(r.Pod, spec, r.Objects, latest.Uses)) {
		out.Assumed = r.NextInputs(spec)
	}
}

// AnyCrashed reports whether the last exit of some container was a crash, or whether some container is still in back-off. The
// back-off covers a crash in an earlier sandbox.
func (r *Report) AnyCrashed() bool {
	inBackoff := slices.ContainsFunc(r.Waits, func(w pod.Wait) bool { return w.Reason == "CrashLoopBackOff" })
	return inBackoff || slices.ContainsFunc(slices.Collect(pod.Containers(&r.Pod.Spec)), r.Crashed)
}

// Crashed reports whether the last exit of a container was a crash.
func (r *Report) Crashed(spec *corev1.Container) bool {
	exit := r.Record.Container(spec.Name).Exit
	return exit != nil && r.isCrash(exit, spec)
}

// isCrash is the only definition of a crash. Any exit of an instance with the container's present spec is a crash, whatever the
// exit code. That includes a kill for lack of memory or after a failed probe. There are two exceptions. An init container that
// exits with code 0 has completed. An exit that the node has caused does not count as a crash either: an update, a stop, an
// eviction, a reboot or a fault of the runtime.
//
// An unforced exit with code 0 is marked as [revision.Crash.Clean]. Package revision does not count such an exit once a pod has
// been available with the revision.
func (r *Report) isCrash(exit *pod.Exit, spec *corev1.Container) bool {
	stopping := r.Record.Suspension != nil || r.Record.Stop != nil
	lost := exit.IsLost() || (!r.inLiveSandbox(exit.SandboxID) && !r.inAbandonedSandbox(exit))
	byNode := stopping || lost || exit.Replaced
	completed := exit.ExitCode == 0 && pod.KindOf(&r.Pod.Spec, spec.Name) == pod.KindInit
	return r.hasSpec(exit.Hash, spec) && !byNode && !completed
}

// startingSibling names another container of the pod that is still starting: it runs, has not been ready yet, and has not
// crashed. It returns "" if there is no such container. The container named by of may be crashing only because it needs that
// sibling.
func (r *Report) startingSibling(of string) string {
	ready := podutil.GetPodReadyCondition(*r.Status)
	for spec := range pod.Containers(&r.Pod.Spec) {
		latest, _ := r.Observed.Latest(spec.Name)
		record := r.Record.Container(spec.Name)
		// A container that started before the pod became unready has been ready.
		wasReady := record.IsReady(spec, latest.ID) || (ready != nil && latest.StartedAt.Before(ready.LastTransitionTime.Time))
		if spec.Name != of && latest.State == pod.StateRunning && !wasReady && !r.Crashed(spec) {
			return "container " + spec.Name
		}
	}
	return ""
}

func (r *Report) hasSpec(hash string, spec *corev1.Container) bool {
	return pod.SameHash(hash, pod.ContainerSpecHash(r.Pod, spec))
}

func (r *Report) inLiveSandbox(id string) bool {
	sandbox, _ := r.Observed.Newest()
	return sandbox.Ready && sandbox.ID == id
}

func (r *Report) inAbandonedSandbox(exit *pod.Exit) bool {
	return exit.SandboxID != "" && exit.SandboxID == r.Record.Sandbox.Abandoned
}

func describeCrash(exit *pod.Exit, spec *corev1.Container) revision.Crash {
	reason, quote := cmp.Or(exit.Reason, "Error"), ""
	switch {
	case exit.Unhealthy:
		reason = "stopped after a failed " + healthChecksOf(spec)
	case exit.Reason == pod.ReasonStartError:
		quote = pod.ShortenRuntimeMessage(exit.Message)
	}
	forced := exit.Unhealthy || exit.Reason == pod.ReasonOOMKilled
	crash := revision.Crash{
		ContainerID: exit.ContainerID, Attempt: exit.Attempt, At: exit.At, Clean: exit.ExitCode == 0 && !forced,
		Reason: fmt.Sprintf("code %d (%s)", exit.ExitCode, reason), Quote: quote,
		ByProbe: exit.Unhealthy && (spec.LivenessProbe != nil || spec.StartupProbe != nil),
	}
	if reason == "Error" || reason == "Completed" {
		crash.ShortReason = fmt.Sprintf("code %d", exit.ExitCode)
	}
	return crash
}

// healthChecksOf names the checks whose failure stops a container. An exit does not record which of them has failed.
func healthChecksOf(spec *corev1.Container) string {
	var checks []string
	if spec.StartupProbe != nil {
		checks = append(checks, "startup probe")
	}
	if spec.LivenessProbe != nil {
		checks = append(checks, "liveness probe")
	}
	if spec.Lifecycle != nil && spec.Lifecycle.PostStart != nil {
		checks = append(checks, "postStart hook")
	}
	return cmp.Or(strings.Join(checks, " or "), "probe or postStart hook")
}

func cannotBeCreated(f *pod.Failure) bool {
	if !plan.IsCreateFailure(f) || f.Count < revision.CreateAttempts {
		return false
	}
	// The runtime reports a full disk only as text.
	return f.Class == pod.ClassInvalid || (f.Class == pod.ClassUnknown && !strings.Contains(f.Message, "no space left on device"))
}

// blocked returns the failure that keeps a container from running, if it concerns the sandbox, a volume, the image or an object.
func (r *Report) blocked(spec *corev1.Container) *pod.Failure {
	f := r.Record.Container(spec.Name).Failure
	if f == nil || (f.Class != pod.ClassMissing && !plan.IsPullFailureOf(f, spec.Image)) {
		f = cmp.Or(r.Record.VolumesFailure, r.Record.Sandbox.Failure)
	}
	if latest, exists := r.Observed.Latest(spec.Name); (exists && latest.Live()) || f == nil {
		return nil
	}
	if runtimeDown := f.Class == pod.ClassUnavailable && f.Reason != "RegistryUnavailable"; runtimeDown || f.Class == pod.ClassNetwork {
		return nil // this affects every revision alike
	}
	return f
}
