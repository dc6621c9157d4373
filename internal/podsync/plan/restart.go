package plan

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// RequestRestart returns the record with a request to restart containers in place, replacing any request in progress.
// If one of the containers cannot be restarted, none is.
func RequestRestart(rec pod.Record, p *corev1.Pod, req pod.RestartRequest, now pod.Timestamp) pod.Record {
	r := pod.Restart{Token: req.Token, Asked: now}
	if rec.Restart != nil {
		r.Annotated = rec.Restart.Annotated
	} else if annotated, err := pod.ParseRestart(p.Annotations[pod.RestartAnnotation]); err == nil {
		r.Annotated = annotated.Token // before the first sync; see readRestartAnnotation
	}
	invalid := false
	names := req.Containers
	if len(names) == 0 {
		names = restartOrder(p)
	}
	for _, name := range names {
		s := pod.RestartStep{Container: name, State: pod.RestartPending}
		if reason := CannotRestart(&p.Spec, name); reason != "" {
			s.State, s.Message, s.At = pod.RestartFailed, reason, now
			invalid = true
		}
		r.Steps = append(r.Steps, s)
	}
	switch {
	case rec.Stop != nil:
		abortRestart(&r, messagePodTerminating, now)
	case invalid:
		abortRestart(&r, "the request is not valid", now)
	}
	rec.Restart = &r
	return rec
}

// restartOrder returns the containers for a restart of a whole pod. In a workload's pod, the normal containers with a readiness probe
// come last. Such a container may be a proxy, whose probe must pass again with the restarted program before the next pod restarts.
func restartOrder(p *corev1.Pod) []string {
	var first, last []string
	for _, name := range pod.LongRunningContainers(&p.Spec) {
		c, kind := pod.Find(&p.Spec, name)
		isProbedApp := kind == pod.KindNormal && c.ReadinessProbe != nil && !pod.Injected(c)
		if isProbedApp && !pod.AlwaysSwaps(p) {
			last = append(last, name)
		} else {
			first = append(first, name)
		}
	}
	return append(first, last...)
}

// CannotRestart returns the reason why a container cannot be restarted on request, or "" if it can.
func CannotRestart(spec *corev1.PodSpec, name string) string {
	switch pod.KindOf(spec, name) {
	case pod.KindNormal, pod.KindSidecar:
		return ""
	case pod.KindInit:
		return "it is an init container, which runs once"
	case pod.KindEphemeral:
		return "it is an ephemeral container, which runs once"
	case pod.KindUnknown:
	}
	return "the pod has no such container; it has " + strings.Join(pod.LongRunningContainers(spec), ", ")
}

// messagePodTerminating explains why the restart of a terminating pod was skipped.
const messagePodTerminating = "the pod is terminating"

// mutableRestart replaces the record's restart request with a copy and returns it, so that the input is not modified.
func (b *builder) mutableRestart() *pod.Restart {
	r := *b.rec.Restart
	r.Steps = slices.Clone(r.Steps)
	b.rec.Restart = &r
	return &r
}

// abortRestart skips all unfinished steps.
func abortRestart(r *pod.Restart, reason string, now pod.Timestamp) {
	for i := range r.Steps {
		if s := &r.Steps[i]; s.State == pod.RestartPending || s.State == pod.RestartInProgress {
			s.State, s.Message, s.At = pod.RestartSkipped, reason, now
		}
	}
}

// readRestartAnnotation accepts a request whose token differs from Annotated, the last one read. A token that is
// present at the first sync is only recorded: either it was already handled or the pod is new.
func (b *builder) readRestartAnnotation() {
	req, err := pod.ParseRestart(b.Pod.Annotations[pod.RestartAnnotation])
	r := b.rec.Restart
	switch {
	case r == nil && err != nil:
		b.rec.Restart = &pod.Restart{}
	case r == nil:
		b.rec.Restart = &pod.Restart{Annotated: req.Token}
	case err != nil || req.Token == r.Annotated:
	default:
		b.rec = RequestRestart(b.rec, b.Pod, req, b.Now)
		b.rec.Restart.Annotated = req.Token
		if r := b.rec.Restart; r.Finished() {
			b.recordEvent("", corev1.EventTypeWarning, "RestartFailed", "Containers were not restarted: "+r.String())
		}
	}
}

// restartOnRequest restarts the requested containers one at a time, each after the previous one is ready, or else together in a
// new sandbox. A failure aborts the request.
func (b *builder) restartOnRequest() {
	b.readRestartAnnotation()
	if b.rec.Restart.Finished() {
		return
	}
	r := b.mutableRestart()
	if b.restartNeedsNewSandbox() {
		if !b.ensureAllImages() {
			return // keep the containers running until they can start again
		}
		r.OldSandbox = b.sandbox.ID
	}
	for i := range r.Steps {
		s := &r.Steps[i]
		if s.State == pod.RestartPending {
			b.beginRestart(s)
		}
		if s.State == pod.RestartInProgress {
			b.advanceRestart(s)
		}
		if s.State == pod.RestartFailed {
			abortRestart(r, "container "+s.Container+" failed", b.Now)
			b.recordEvent("", corev1.EventTypeWarning, "RestartFailed", "Restart of containers failed: "+r.String())
			return
		}
		if s.State != pod.RestartDone && r.OldSandbox == "" {
			return
		}
	}
	if r.Finished() {
		b.recordEvent("", corev1.EventTypeNormal, "Restarted", "Containers were restarted: "+r.String())
	}
}

// reasonRestart explains why a restart request replaces the sandbox.
const reasonRestart = "a restart was requested, and the pod has an init container or may have changed its network"

// restartNeedsNewSandbox reports whether a restart is about to begin, and must stop all containers together.
func (b *builder) restartNeedsNewSandbox() bool {
	steps := b.rec.Restart.Steps
	var containers []string
	for _, s := range steps {
		containers = append(containers, s.Container)
	}
	return steps[0].State == pod.RestartPending && pod.RestartNeedsNewSandbox(b.Pod, containers)
}

// restartReplaces reports whether the latest restart request replaces an existing sandbox.
func (b *builder) restartReplaces(sandbox pod.Sandbox) bool {
	return b.rec.Restart != nil && b.rec.Restart.OldSandbox == sandbox.ID
}

// ensureAllImages calls ensureImage for every container that a new sandbox runs.
func (b *builder) ensureAllImages() bool {
	present := true
	for c := range pod.Containers(&b.Pod.Spec) {
		present = b.ensureImage(c) && present
	}
	return present
}

// beginRestart starts a step. A container that is not running skips its back-off, but one that has completed fails the
// step.
func (b *builder) beginRestart(s *pod.RestartStep) {
	c, _ := pod.Find(&b.Pod.Spec, s.Container)
	if c == nil {
		s.State, s.Message, s.At = pod.RestartFailed, "it was removed from the pod", b.Now
		return
	}
	cr := b.rec.Container(c.Name)
	inst, found := b.Observed.LatestIn(b.sandbox.ID, c.Name)
	s.From = cr.Attempts // the first attempt that counts as restarted
	switch {
	case found && inst.State == pod.StateRunning && !b.ensureImage(c):
		return // keep it running until the image is present
	case found && inst.State == pod.StateCreated:
		s.From = inst.Attempt // it is about to start
	case cr.Exit != nil && !b.shouldStart(c, cr):
		s.State, s.At = pod.RestartFailed, b.Now
		s.Message = fmt.Sprintf("it exited with code %d and its restart policy is %s", cr.Exit.ExitCode, pod.RestartPolicy(&b.Pod.Spec, c))
		return
	}
	s.State = pod.RestartInProgress
	b.recordEvent(c.Name, corev1.EventTypeNormal, "Restarting",
		fmt.Sprintf("Container %s is restarted on request %s", c.Name, b.rec.Restart.Token))
}

// advanceRestart marks the old instance for replacement, and finishes the step when the new one is ready or exits.
func (b *builder) advanceRestart(s *pod.RestartStep) {
	c, _ := pod.Find(&b.Pod.Spec, s.Container)
	inst, _ := b.Observed.LatestIn(b.sandbox.ID, s.Container)
	switch e := b.rec.Container(s.Container).Exit; {
	case c == nil:
		s.State, s.Message, s.At = pod.RestartFailed, "it was removed from the pod", b.Now
	case inst.State == pod.StateRunning && inst.Attempt >= s.From && b.isReady(c, inst):
		s.State, s.At = pod.RestartDone, b.Now
	case inst.State == pod.StateRunning && inst.Attempt < s.From:
		b.markForReplacement(c, inst)
	case e != nil && e.Attempt >= s.From:
		s.State, s.At = pod.RestartFailed, b.Now
		s.Message = strings.TrimSpace(fmt.Sprintf("the new instance exited with code %d %s", e.ExitCode, e.Reason))
	}
}

// isReady reports whether a running instance is ready, without the early passes of its probes.
func (b *builder) isReady(c *corev1.Container, inst pod.Container) bool {
	cr := b.rec.Container(c.Name)
	return cr.IsReady(c, inst.ID)
}
