package plan

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// RequestRestart returns the record with a request to restart containers in
// place, which replaces one that is under way. One that names what cannot be
// restarted does nothing at all.
func RequestRestart(rec pod.Record, p *corev1.Pod, req pod.RestartRequest, now pod.Timestamp) pod.Record {
	r := pod.Restart{Token: req.Token, Asked: now}
	if rec.Restart != nil {
		r.Annotated = rec.Restart.Annotated
	} else if written, err := pod.ParseRestart(p.Annotations[pod.RestartAnnotation]); err == nil {
		r.Annotated = written.Token // the pod was not looked at before; see takeRestart
	}
	wrong := false
	names := req.Containers
	if len(names) == 0 {
		names = longLived(&p.Spec)
	}
	for _, name := range names {
		s := pod.RestartStep{Container: name, State: pod.RestartWaits}
		if why := CannotRestart(&p.Spec, name); why != "" {
			s.State, s.Message, s.At = pod.RestartFailed, why, now
			wrong = true
		}
		r.Steps = append(r.Steps, s)
	}
	switch {
	case rec.Stop != nil:
		giveUp(&r, podEnds, now)
	case wrong:
		giveUp(&r, "the request is not valid", now)
	}
	rec.Restart = &r
	return rec
}

// longLived returns the names of the containers that run as long as the pod.
func longLived(spec *corev1.PodSpec) []string {
	var names []string
	for i := range spec.InitContainers {
		if c := &spec.InitContainers[i]; pod.IsSidecar(c) {
			names = append(names, c.Name)
		}
	}
	for i := range spec.Containers {
		names = append(names, spec.Containers[i].Name)
	}
	return names
}

// CannotRestart returns why a container cannot be restarted on request, empty when it
// can.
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
	return "the pod has no such container; it has " + strings.Join(longLived(spec), ", ")
}

// podEnds is why a request is given up whose pod has to end.
const podEnds = "the pod is being ended"

// ownRestart returns the request that is remembered, to be changed: what the record
// that was given leads to is left as it is.
func (b *builder) ownRestart() *pod.Restart {
	r := *b.rec.Restart
	r.Steps = slices.Clone(r.Steps)
	b.rec.Restart = &r
	return &r
}

// giveUp ends what has not come to its end.
func giveUp(r *pod.Restart, why string, now pod.Timestamp) {
	for i := range r.Steps {
		if s := &r.Steps[i]; s.State == pod.RestartWaits || s.State == pod.RestartBegun {
			s.State, s.Message, s.At = pod.RestartSkipped, why, now
		}
	}
}

// takeRestart takes up a request from the pod's annotation. What the annotation
// says when the pod is first looked at was carried out, or the pod was new then.
func (b *builder) takeRestart() {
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
		if r := b.rec.Restart; r.Over() {
			b.event("", corev1.EventTypeWarning, "RestartFailed", "Containers were not restarted: "+r.String())
		}
	}
}

// restartOnRequest carries out the request to restart containers: one at a time,
// the next when the one before is ready again. A failure ends it.
func (b *builder) restartOnRequest() {
	b.takeRestart()
	if b.rec.Restart.Over() {
		return
	}
	r := b.ownRestart()
	for i := range r.Steps {
		s := &r.Steps[i]
		if s.State == pod.RestartWaits {
			b.beginRestart(s)
		}
		if s.State == pod.RestartBegun {
			b.judgeRestart(s)
		}
		switch s.State {
		case pod.RestartDone:
			continue
		case pod.RestartFailed:
			giveUp(r, "container "+s.Container+" failed", b.Now)
			b.event("", corev1.EventTypeWarning, "RestartFailed", "Restart of containers failed: "+r.String())
		default:
		}
		return
	}
	b.event("", corev1.EventTypeNormal, "Restarted", "Containers were restarted: "+r.String())
}

// beginRestart decides that the instance of a container is replaced. One that does
// not run starts without its back-off, unless it is done for good.
func (b *builder) beginRestart(s *pod.RestartStep) {
	c, _ := pod.Find(&b.Pod.Spec, s.Container)
	if c == nil {
		s.State, s.Message, s.At = pod.RestartFailed, "the pod does not have it any more", b.Now
		return
	}
	cr := b.rec.Container(c.Name)
	inst, seen := b.Observed.LatestIn(b.active.ID, c.Name)
	s.From = cr.Attempts
	switch {
	case seen && inst.State == pod.StateRunning && !b.image(c):
		return // no outage before the next instance can be made
	case seen && inst.State == pod.StateCreated:
		s.From = inst.Attempt // it is about to start
	case cr.Exit != nil && !b.runsAgain(c, cr):
		s.State, s.At = pod.RestartFailed, b.Now
		s.Message = fmt.Sprintf("it ended with code %d and its restart policy is %s", cr.Exit.ExitCode, pod.RestartPolicy(&b.Pod.Spec, c))
		return
	}
	s.State = pod.RestartBegun
	b.event(c.Name, corev1.EventTypeNormal, "Restarting", fmt.Sprintf("Container %s is restarted on request %s", c.Name, b.rec.Restart.Token))
}

// judgeRestart sees to it that the old instance goes, and looks at the new one.
func (b *builder) judgeRestart(s *pod.RestartStep) {
	c, _ := pod.Find(&b.Pod.Spec, s.Container)
	inst, _ := b.Observed.LatestIn(b.active.ID, s.Container)
	switch e := b.rec.Container(s.Container).Exit; {
	case c == nil:
		s.State, s.Message, s.At = pod.RestartFailed, "the pod does not have it any more", b.Now
	case inst.State == pod.StateRunning && inst.Attempt >= s.From && b.isReady(c, inst):
		s.State, s.At = pod.RestartDone, b.Now
	case inst.State == pod.StateRunning && inst.Attempt < s.From:
		b.markReplaced(c, inst)
	case e != nil && e.Attempt >= s.From:
		s.State, s.At = pod.RestartFailed, b.Now
		s.Message = strings.TrimSpace(fmt.Sprintf("the new instance ended with code %d %s", e.ExitCode, e.Reason))
	}
}

// isReady reports whether a running instance is ready, as its status says.
func (b *builder) isReady(c *corev1.Container, inst pod.Container) bool {
	cr := b.rec.Container(c.Name)
	return cr.ReadyAs(c, inst.ID)
}
