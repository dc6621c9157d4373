package plan

import (
	"cmp"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// MinimumGracePeriod is the shortest time that a container gets to stop.
const MinimumGracePeriod = 2 * time.Second

// Thresholds for escalating a stop that keeps failing.
const (
	// stopsBeforeKill is how many stops must fail before the agent sends SIGKILL itself. The grace period must also
	// have expired.
	stopsBeforeKill = 2
	// killTimeout is how long a busy runtime may take to report the exit after SIGKILL. Then the shim is killed, which
	// takes down the whole pod.
	killTimeout = 30 * time.Second
)

func seconds(n int64) time.Duration { return time.Duration(n) * time.Second }

func ceilSeconds(d time.Duration) int64 { return int64((d + time.Second - 1) / time.Second) }

// RequestStop returns the record with a termination request merged in. A request can only shrink the grace period and
// move the deadline earlier (INV-5), so the call is idempotent.
func RequestStop(rec pod.Record, p *corev1.Pod, req pod.StopRequest, now pod.Timestamp) pod.Record {
	override := req.GraceSeconds
	if d := p.DeletionGracePeriodSeconds; d != nil && (override == nil || *d < *override) {
		override = d
	}
	grace := ptr.Deref(override, pod.GracePeriod(p))
	grace = max(grace, 1)
	stop := pod.Stop{RequestedAt: now, GraceSeconds: grace, Deadline: now.Add(seconds(grace)), GracePending: true}
	if old := rec.Stop; old != nil {
		stop = *old
		// Only an explicit, shorter grace period moves the deadline.
		if override != nil && grace < old.GraceSeconds {
			stop.GraceSeconds = grace
			stop.Deadline = pod.Earliest(old.Deadline, now.Add(seconds(grace)))
		}
	}
	stop.Delete = stop.Delete || req.Delete
	stop.Disrupts = stop.Disrupts || req.Disrupts // sets the DisruptionTarget condition
	if stop.Reason == "" {
		stop.Reason, stop.Message = req.Reason, req.Message
	}
	rec.Stop = &stop
	return rec
}

// stopContainer runs the preStop hook of a live container and then stops it with the remaining grace period. Repeated
// failures escalate, each after a back-off that does not delay other containers.
func (b *builder) stopContainer(c pod.Container, grace time.Duration, message string) {
	cr := b.rec.Container(c.Name)
	if b.inBackoff(cr.StopFailure) {
		b.setFailed(c.Name, cr.StopFailure)
		return
	}
	pending, grace, message := b.runPreStop(c, grace, message)
	if pending {
		return
	}
	op, format := b.escalateStop(cr.StopFailure, grace)
	if op != OpStopContainer {
		b.addAction(Action{Op: op, Container: c.Name, ID: c.ID, Message: fmt.Sprintf(format, c.Name)})
		return
	}
	a := Action{Op: op, Container: c.Name, ID: c.ID, GraceSeconds: ceilSeconds(max(grace, MinimumGracePeriod)), Message: message}
	if !c.KnowsSignal { // the runtime does not have the custom stop signal, so the agent sends it
		a.Signal = c.Signal
	}
	if f := cr.StopFailure; f != nil && f.Count >= stopsBeforeKill {
		a.Signal = cmp.Or(c.Signal, "SIGTERM") // a runtime that fails may not have sent it
	}
	b.addBackground(a)
}

// escalateStop selects the operation that follows the failure f. Unless that is a regular stop, it also returns a
// message format that takes the container name. Runtime errors never shorten the grace period.
func (b *builder) escalateStop(f *pod.Failure, grace time.Duration) (op Op, format string) {
	switch {
	case f == nil, f.Key == "" && (f.Count < stopsBeforeKill || grace > 0 && b.Now.Before(f.Since.Add(seconds(pod.GracePeriod(b.Pod))))):
		return OpStopContainer, ""
	case f.Key == "", f.Key == killKey && f.Since.Since(b.Now) < killTimeout:
		return OpKillContainer, "Stopping container %s failed, killing it"
	case f.Key == killKey, f.Count%2 == 0:
		return OpKillShim, "The container runtime has not reported the exit of killed container %s, killing its shim"
	default:
		return OpRemoveContainer, "Stopping and killing container %s failed, removing it"
	}
}

// The key of a stop failure is its escalation level. It is empty for a regular stop.
const (
	killKey = "kill"
	shimKey = "shim"
)

// stopKey returns the failure key for op. Removals alternate with shim kills, so they share a key.
func stopKey(op Op, previous *pod.Failure) string {
	switch {
	case op == OpKillContainer:
		return killKey
	case op == OpKillShim, op == OpRemoveContainer && previous != nil && previous.Key == shimKey:
		return shimKey
	default:
		return ""
	}
}
