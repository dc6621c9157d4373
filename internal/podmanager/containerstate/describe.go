package containerstate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/podmanager/revision"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// Report is a worker's latest report, with the version of the pod that the worker has been given.
type Report struct {
	podsync.Report
	// Current is false until the worker has reported on that version. Its errors may then concern the previous one.
	Current bool
	// Objects may be nil.
	Objects values.Objects
	HashKey values.Key
}

// Describe returns the state of a container, by which its revision is judged.
func (r *Report) Describe(name string) revision.Container {
	out := revision.Container{Name: name, NameInPod: name}
	spec, kind := pod.Find(&r.Pod.Spec, name)
	if spec == nil {
		return out
	}
	out.Image = spec.Image
	out.SpecHash = pod.WholeContainerHash(spec)
	out.Init = kind == pod.KindInit
	out.HasData, out.HasScratch = writableVolumes(&r.Pod.Spec, spec)
	r.addExits(spec, &out)
	r.addInstance(spec, &out)

	record := r.Record.Container(name)
	// A failure stays in the record until the next attempt. Only its back-off shows that it concerns this version.
	if f := record.Failure; r.Current && cannotBeCreated(f) && r.waitsFor(name, f.Reason, f.Message) {
		out.CreateError = record.Failure.Message
	}
	mayPull := !out.Started || out.RunningSince.IsZero() && pod.PullPolicyOf(r.Pod, spec) == corev1.PullAlways
	out.Pulling = mayPull && (r.waitsFor(name, "ContainerCreating", "") || plan.IsPullFailureOf(record.Failure, spec.Image))
	out.Blocked = r.blocked(spec)
	if !podutil.IsPodReadyConditionTrue(*r.Status) {
		out.Next = r.NextInputs(spec)
		out.SiblingStartingSince = r.siblingStartingSince(name)
		out.ReloadFailedAt = r.reloadFailedAt(spec, &out)
	}
	if stuck := out.CreateError != "" || out.Blocked != ""; stuck && out.RunningSince.IsZero() && !out.Ready {
		// No instance shows what the container is trying to start from, and the earlier ones say nothing about that.
		out.ID, out.LongestRun, out.MayHaveCompleted = "", 0, false
		out.Inputs = out.Next
		out.TagLost = r.hasLostTag(spec)
		if out.CreateError != "" {
			out.ImageID = record.Pulled.Ref
		}
	}
	return out
}

func (r *Report) reloadFailedAt(spec *corev1.Container, c *revision.Container) time.Time {
	changed := c.ChangedConfigMaps(c.Next)
	ready := podutil.GetPodReadyCondition(*r.Status)
	if len(changed) == 0 || c.RunningSince.IsZero() || ready == nil {
		return time.Time{}
	}
	// Variables and subPath mounts do not follow their object.
	followed := corev1.Container{Name: spec.Name}
	followed.VolumeMounts = slices.DeleteFunc(slices.Clone(spec.VolumeMounts), func(m corev1.VolumeMount) bool {
		return m.SubPath != "" || m.SubPathExpr != ""
	})
	shown := r.NextInputs(&followed).ConfigMaps.ByName()
	if !slices.ContainsFunc(changed, func(name string) bool { return shown[name] != "" }) {
		return time.Time{}
	}
	return ready.LastTransitionTime.Time
}

// hasLostTag is false if a pin would bring back a revoked Secret along with the image. With the pull policy Always, the
// pull fallback decides instead.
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

// addExits adds the recorded exits that have the container's spec, and the inputs of its latest instance.
func (r *Report) addExits(spec *corev1.Container, out *revision.Container) {
	record := r.Record.Container(spec.Name)
	out.InBackoff = slices.ContainsFunc(r.Waits, func(w pod.Wait) bool { return w.Container == spec.Name && w.Reason == "CrashLoopBackOff" })
	latest, _ := r.Observed.Latest(spec.Name)
	for _, exit := range []*pod.Exit{record.Previous, record.Exit} {
		if exit == nil || !r.hasSpec(exit.Hash, spec) || exit.Inputs.Differs(latest.Inputs) {
			continue
		}
		out.ID, out.Inputs = exit.ContainerID, exit.Inputs
		out.Started = r.inLiveSandbox(exit.SandboxID)
		out.Ready = out.Started && out.Init && exit.ExitCode == 0
		switch {
		case exit.Reason == pod.ReasonStatusUnknown: // a reboot cut it off, so its end is unknown
			out.MayHaveCompleted = out.MayHaveCompleted || out.Init && out.HasData
		case out.Init && exit.ExitCode == 0:
			out.MayHaveCompleted = true
		case !exit.StartedAt.IsZero():
			out.LongestRun = max(out.LongestRun, exit.FinishedAt.Sub(exit.StartedAt))
		}
		if r.isOwnFault(exit, out.Init) {
			out.Exits = append(out.Exits, describeExit(exit))
		}
	}
}

func (r *Report) addInstance(spec *corev1.Container, out *revision.Container) {
	latest, exists := r.Observed.Latest(spec.Name)
	out.LogPath = latest.LogPath
	if !exists || !r.hasSpec(latest.Hash, spec) {
		return
	}
	out.ID, out.Inputs = latest.ID, latest.Inputs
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

// Crashed reports whether some container has exited by its own fault, with its current spec and in the present sandbox,
// or is still in back-off from an earlier one.
func (r *Report) Crashed() bool {
	inBackoff := slices.ContainsFunc(r.Waits, func(w pod.Wait) bool { return w.Reason == "CrashLoopBackOff" })
	return inBackoff || slices.ContainsFunc(slices.Collect(pod.Containers(&r.Pod.Spec)), r.crashed)
}

func (r *Report) crashed(spec *corev1.Container) bool {
	exit := r.Record.Container(spec.Name).Exit
	return exit != nil && r.hasSpec(exit.Hash, spec) && r.isOwnFault(exit, pod.KindOf(&r.Pod.Spec, spec.Name) == pod.KindInit)
}

// ScratchUsedSince returns the value of [revision.Pod.ScratchUsedSince].
func (r *Report) ScratchUsedSince() (since time.Time) {
	for spec := range pod.Containers(&r.Pod.Spec) {
		if _, scratch := writableVolumes(&r.Pod.Spec, spec); !scratch {
			continue
		}
		if latest, _ := r.Observed.Latest(spec.Name); latest.State == pod.StateRunning && (since.IsZero() || latest.StartedAt.Before(since)) {
			since = latest.StartedAt
		}
	}
	return since
}

func (r *Report) siblingStartingSince(of string) (since time.Time) {
	for spec := range pod.Containers(&r.Pod.Spec) {
		latest, _ := r.Observed.Latest(spec.Name)
		record := r.Record.Container(spec.Name)
		if spec.Name != of && latest.State == pod.StateRunning && !record.IsReady(spec, latest.ID) && !r.crashed(spec) {
			since = pod.Latest(since, latest.StartedAt)
		}
	}
	return since
}

func (r *Report) hasSpec(hash string, spec *corev1.Container) bool {
	return pod.SameHash(hash, pod.ContainerSpecHash(r.Pod, spec))
}

func (r *Report) isOwnFault(exit *pod.Exit, isInit bool) bool {
	if !r.inLiveSandbox(exit.SandboxID) || exit.Replaced || isInit && exit.ExitCode == 0 {
		return false
	}
	return exit.Unhealthy || exit.Reason == pod.ReasonStartError || !exit.HasExternalCause()
}

func (r *Report) inLiveSandbox(id string) bool {
	sandbox, _ := r.Observed.Newest()
	return sandbox.Ready && sandbox.ID == id
}

func describeExit(exit *pod.Exit) revision.Exit {
	reason := cmp.Or(exit.Reason, "Error")
	switch {
	case exit.Unhealthy:
		reason = "stopped after a failed probe or postStart hook"
	case exit.Reason == pod.ReasonStartError:
		reason += ": " + status.Cause(exit.Message)
	}
	return revision.Exit{
		ContainerID: exit.ContainerID, Attempt: exit.Attempt, Killed: exit.Unhealthy || exit.Reason == pod.ReasonOOMKilled,
		Reason: fmt.Sprintf("code %d (%s)", exit.ExitCode, reason), StartedAt: exit.StartedAt,
	}
}

// createAttempts is how often the creation of a container may fail before its revision does.
const createAttempts = 3

func cannotBeCreated(f *pod.Failure) bool {
	if !plan.IsCreateFailure(f) || f.Count < createAttempts {
		return false
	}
	// The runtime reports a full disk only as text.
	return f.Class == pod.ClassInvalid || f.Class == pod.ClassUnknown && !strings.Contains(f.Message, "no space left on device")
}

// blocked returns what a container that is not running waits for: its sandbox, a volume, its image or an object.
func (r *Report) blocked(spec *corev1.Container) string {
	f := r.Record.Container(spec.Name).Failure
	if f == nil || f.Class != pod.ClassMissing && !plan.IsPullFailureOf(f, spec.Image) {
		f = cmp.Or(r.Record.VolumesFailure, r.Record.Sandbox.Failure)
	}
	if latest, exists := r.Observed.Latest(spec.Name); exists && latest.Live() || f == nil {
		return ""
	}
	if runtimeDown := f.Class == pod.ClassUnavailable && f.Reason != "RegistryUnavailable"; runtimeDown || f.Class == pod.ClassNetwork {
		return "" // this affects every revision alike
	}
	return f.Message
}

// writableVolumes reports whether a container can write to a volume that outlasts its pod, and to an emptyDir.
func writableVolumes(spec *corev1.PodSpec, c *corev1.Container) (durable, scratch bool) {
	for _, v := range spec.Volumes {
		writes := slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == v.Name && !m.ReadOnly }) ||
			slices.ContainsFunc(c.VolumeDevices, func(d corev1.VolumeDevice) bool { return d.Name == v.Name })
		durable = durable || writes && pod.DurableVolumeKind(&v) != ""
		scratch = scratch || writes && v.EmptyDir != nil
	}
	return durable, scratch
}
