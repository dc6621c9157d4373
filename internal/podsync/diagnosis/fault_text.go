package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Describe explains a fault of a pod, beginning with its cause, or returns "" if the pod's status says it all. The text quotes logs,
// probes and the runtime, so it must not leave the machine.
func (f *Fault) Describe(p *corev1.Pod) string {
	switch f.Kind {
	case Exited: // the kubelet's back-off message omits the exit code, and calls every container failed
		return f.describeExit(p)
	case Restarted:
		return "last restart: " + f.describeExit(p)
	case Initializing:
		return withQuote(f.summary(p), f.LastLine)
	case UpdatePending:
		return "update pending: " + f.Wait.Why()
	case ProbeCannotRun:
		return f.withContainer(p, f.ProbeError)
	case Unready:
		return withQuote(f.describePendingProbe(p), f.ProbeFailure)
	case GateClosed:
		return f.summary(p)
	case KeepsJobRunning:
		return fmt.Sprintf("its own containers have ended, but the injected sidecar %s keeps it running; in the SidecarSet, set that "+
			`container's variables %s and %s to "true"`, f.Container, pod.JobSidecarEnv, pod.JobIgnoreExitCodeEnv)
	default:
		return f.withContainer(p, f.Wait.Why())
	}
}

// Summary says why a pod is not ready, or returns "". It quotes nothing, so notifications may send it.
func (faults Faults) Summary(p *corev1.Pod) (first string) {
	for i := range faults {
		first = cmp.Or(first, faults[i].summary(p))
	}
	return first
}

func (f *Fault) summary(p *corev1.Pod) string {
	switch awaited := f.Wait.Cause.Awaited.String(); {
	case f.StoppedBy != 0 && (f.Kind == Exited || f.Kind == Unready):
		return f.describeProbe(p, f.StoppedBy, "has failed")
	case f.Kind == Unready:
		return f.describePendingProbe(p)
	case f.Kind == Exited && f.StoppedFor != "":
		return "container " + f.Container + " was stopped after a failed postStart hook or probe"
	case f.Kind == Exited:
		return fmt.Sprintf("container %s last exited with code %d (%s)", f.Container, f.Exit.ExitCode, f.Exit.Reason)
	case f.Kind == Initializing:
		return "init container " + f.Container + " has not finished"
	case f.Kind == GateClosed:
		return fmt.Sprintf("readiness gate %s is not True", f.Gate)
	case f.Kind != UpdatePending && awaited != "":
		return "it waits for " + awaited
	}
	return ""
}

// withContainer names the container only if the pod has several.
func (f *Fault) withContainer(p *corev1.Pod, text string) string {
	if text == "" || f.Container == "" || len(p.Spec.InitContainers)+len(p.Spec.Containers) == 1 {
		return text
	}
	return f.Container + ": " + text
}

func withQuote(text, quote string) string {
	if text == "" || quote == "" {
		return text
	}
	return text + ": " + quote
}

// ExitMessage returns the message of the last exit. It is the container's own termination message, unless the start has failed.
func (f *Fault) ExitMessage() string {
	if f.Exit.Reason == pod.ReasonStartError {
		return pod.ShortenRuntimeMessage(f.Exit.Message)
	}
	return strings.TrimSpace(f.Exit.Message)
}

func (f *Fault) describeExit(p *corev1.Pod) string {
	switch {
	case f.Exit.Reason == pod.ReasonOOMKilled:
		return OutOfMemoryMessage(p, f.Container)
	case f.StoppedFor != "":
		return fmt.Sprintf("%s, so %s was stopped", f.StoppedFor, f.Container)
	case f.Exit.Reason == pod.ReasonStartError:
		return fmt.Sprintf("%s cannot start: %s", f.Container, f.ExitMessage())
	}
	text := fmt.Sprintf("%s exited with code %d", f.Container, f.Exit.ExitCode)
	if !slices.Contains([]string{"", "Error", "Completed"}, f.Exit.Reason) {
		text += " (" + f.Exit.Reason + ")"
	}
	text = withQuote(text, cmp.Or(f.ExitMessage(), f.LastLine))
	if f.Exit.ExitCode == 0 && p.Spec.RestartPolicy == corev1.RestartPolicyAlways {
		text += "; keep the program in the foreground, or run it as a Job"
	}
	return text
}

// OutOfMemoryMessage explains that the kernel has killed a container.
func OutOfMemoryMessage(p *corev1.Pod, container string) string {
	if spec, _ := pod.Find(&p.Spec, container); spec != nil && !spec.Resources.Limits.Memory().IsZero() {
		return fmt.Sprintf("out of memory (OOMKilled): raise the memory limit of %s, which is %s", container, spec.Resources.Limits.Memory())
	}
	return fmt.Sprintf("out of memory (OOMKilled): %s has no limit, so the node or the pod ran out; see nodelet top", container)
}

func (f *Fault) describePendingProbe(p *corev1.Pod) string {
	if f.Probe == pod.Startup {
		return f.describeProbe(p, f.Probe, "has not passed yet")
	}
	return f.describeProbe(p, f.Probe, "is not passing")
}

// describeProbe returns "" if the container has no such probe.
func (f *Fault) describeProbe(p *corev1.Pod, kind pod.ProbeKind, state string) string {
	spec, _ := pod.Find(&p.Spec, f.Container)
	if spec == nil || pod.ProbeOf(spec, kind) == nil {
		return ""
	}
	handler := pod.DescribeProbe(pod.ProbeOf(spec, kind))
	return f.withContainer(p, fmt.Sprintf("%s probe %s (%s)", strings.ToLower(kind.String()), state, handler))
}
