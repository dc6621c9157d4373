package plan

import (
	"cmp"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// graceMin is the shortest time that a container gets to stop.
const graceMin = 2 * time.Second

// When stronger means are taken.
const (
	// stopsBeforeKill is how many stops have to fail, besides that the grace is over: then
	// the container gets SIGKILL past the runtime.
	stopsBeforeKill = 2
	// killPatience is how long a busy runtime may take to see that it is dead. Then its
	// shim is ended, and with it the pod.
	killPatience = 30 * time.Second
)

func seconds(n int64) time.Duration { return time.Duration(n) * time.Second }

// wholeSeconds rounds a duration up to seconds.
func wholeSeconds(d time.Duration) int64 { return int64((d + time.Second - 1) / time.Second) }

// RequestStop returns the record with a request to end the pod merged in. The
// grace only shrinks and the deadline only moves to an earlier moment (INV-5), so repeating a request changes nothing.
func RequestStop(rec pod.Record, p *corev1.Pod, req pod.StopRequest, now pod.Timestamp) pod.Record {
	given := req.GraceSeconds
	if d := p.DeletionGracePeriodSeconds; d != nil && (given == nil || *d < *given) {
		given = d
	}
	grace := pod.GracePeriod(p)
	if given != nil {
		grace = *given
	}
	grace = max(grace, 1)
	stop := pod.Stop{RequestedAt: now, GraceSeconds: grace, Deadline: now.Add(seconds(grace))}
	if old := rec.Stop; old != nil {
		stop = *old
		// The pod's own grace, asked for again, does not restart the clock.
		if given != nil && grace < old.GraceSeconds {
			stop.GraceSeconds = grace
			stop.Deadline = pod.Earliest(old.Deadline, now.Add(seconds(grace)))
		}
	}
	stop.Delete = stop.Delete || req.Delete
	stop.Disrupts = stop.Disrupts || req.Disrupts
	if stop.Reason == "" {
		stop.Reason, stop.Message = req.Reason, req.Message
	}
	rec.Stop = &stop
	return rec
}

// stop plans the end of one container that is running or in an unknown state: its
// preStop hook, and then the stop signal with what is left of the grace. When stopping it keeps
// failing, stronger means are taken in turn, each after a wait; the pod's other containers do not
// wait for it.
func (b *builder) stop(c pod.Container, grace time.Duration, message string) {
	cr := b.rec.Container(c.Name)
	if b.backingOff(cr.StopFailure) {
		b.wait(c.Name, cr.StopFailure.Reason, cr.StopFailure.Message)
		return
	}
	busy, grace, message := b.preStop(c, grace, message)
	if busy {
		return
	}
	op, why := b.means(cr.StopFailure, grace)
	if op != OpStopContainer {
		b.do(Action{Op: op, Container: c.Name, ID: c.ID, Message: fmt.Sprintf(why, c.Name)})
		return
	}
	a := Action{Op: op, Container: c.Name, ID: c.ID, GraceSeconds: wholeSeconds(max(grace, graceMin)), Message: message}
	if !c.KnowsSignal {
		a.Signal = c.Signal
	}
	if f := cr.StopFailure; f != nil && f.Count >= stopsBeforeKill {
		a.Signal = cmp.Or(c.Signal, "SIGTERM") // a runtime that fails may not have sent it
	}
	b.background(a)
}

// means returns how to end a container after f failed, and why so if not by a stop, as
// a format for its name. The process has its grace, whatever the runtime says meanwhile.
func (b *builder) means(f *pod.Failure, grace time.Duration) (op Op, why string) {
	switch {
	case f == nil, f.Key == "" && (f.Count < stopsBeforeKill || grace > 0 && b.Now.Before(f.Since.Add(seconds(pod.GracePeriod(b.Pod))))):
		return OpStopContainer, ""
	case f.Key == "", f.Key == killKey && f.Since.Since(b.Now) < killPatience:
		return OpKillContainer, "Stopping container %s failed, killing it"
	case f.Key == killKey, f.Count%2 == 0:
		return OpKillShim, "The container runtime does not see that container %s was killed, ending its shim"
	default:
		return OpRemoveContainer, "Stopping and killing container %s failed, removing it"
	}
}

// Keys of failures to end a container, by the means that were taken; empty for a stop.
const (
	killKey = "kill"
	shimKey = "shim"
)

// stopKey returns the key of a failure to end a container. Removals are tried in turn with
// the end of the shim.
func stopKey(op Op, before *pod.Failure) string {
	switch {
	case op == OpKillContainer:
		return killKey
	case op == OpKillShim, op == OpRemoveContainer && before != nil && before.Key == shimKey:
		return shimKey
	default:
		return ""
	}
}
