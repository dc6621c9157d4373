package plan

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// backoffKey identifies what a restart back-off applies to, so that a change of image, resources or spec hash resets
// it. Resources are normalized because the text of a quantity can change when it is stored and read back.
func (b *builder) backoffKey(c *corev1.Container) string {
	key := c.Image + " " + pod.ResourcesOf(&c.Resources).String()
	if hash := pod.ContainerSpecHash(b.Pod, c); pod.Injected(c) || hash != pod.ContainerHash(c) {
		key += " " + hash
	}
	// A start from a moved tag or edited values is another revision, whose verdict must not wait for an inherited delay.
	if exit := lastExit(b.rec.Container(c.Name)); exit != nil && pod.HasRevision(b.Pod, c) {
		key += exit.Inputs.ImageID + exit.Inputs.ValuesHash
	}
	return key
}

// backoffExpired reports whether the container may be restarted, and otherwise schedules a sync for the expiry. The
// delay counts from the last exit and doubles once per restart: Backoff.Charged is the last exit that was counted.
func (b *builder) backoffExpired(c *corev1.Container) bool {
	if b.rec.Restart.InProgress(c.Name) {
		return true // a requested restart is not delayed
	}
	cr := b.rec.Container(c.Name)
	exit := lastExit(cr)
	if exit == nil || cr.Backoff.Charged == exit.ContainerID {
		return true
	}
	if cr.Replacing == exit.ContainerID && (exit.Image != c.Image || !pod.SameHash(exit.Hash, pod.ContainerSpecHash(b.Pod, c))) {
		return true // nor is an in-place update
	}
	if pod.IsOutdated(b.Pod, exit.ContainerID) { // the next instance has other inputs, so it starts afresh
		cr.Backoff = pod.Backoff{Charged: exit.ContainerID}
		b.rec.SetContainer(c.Name, cr)
		return true
	}
	if exit.SandboxID != b.sandbox.ID && exit.HasExternalCause() {
		return true // it was killed with its sandbox and did not crash
	}
	hasBackoff := cr.Backoff.Key == b.backoffKey(c) && cr.Backoff.Updated.Since(exit.At) <= b.Limits.BackoffReset
	if hasBackoff {
		until := exit.At.Add(cr.Backoff.Delay)
		if until.Until(b.Now) > 0 {
			b.reportCrashLoopBackoff(c, cr, exit, until)
			return false
		}
	}
	delay := b.Limits.BackoffInitial
	if hasBackoff {
		delay = cr.Backoff.Delay * 2
	}
	b.chargeBackoff(c, delay)
	return true
}

// chargeBackoff counts the last exit of a container, and sets the delay after its next exit.
func (b *builder) chargeBackoff(c *corev1.Container, delay time.Duration) {
	cr := b.rec.Container(c.Name)
	cr.Backoff = pod.Backoff{
		Key:     b.backoffKey(c),
		Delay:   min(delay, b.Limits.BackoffMax),
		Updated: b.Now,
		Charged: lastExit(cr).ContainerID,
	}
	b.rec.SetContainer(c.Name, cr)
}

// endBackoffsOfEarlierBoots lets restarts and pulls begin afresh after a boot, as with the kubelet. Whoever has repaired a machine
// and switched it on again expects its pods to be tried at once.
func endBackoffsOfEarlierBoots(rec *pod.Record, now pod.Timestamp) {
	for name, cr := range rec.Containers {
		if updated := cr.Backoff.Updated; !updated.IsZero() && updated.BootID != now.BootID {
			cr.Backoff = pod.Backoff{}
		}
		if f := cr.Failure; IsPullFailure(f) && f.Until.BootID != now.BootID {
			expired := *f // the failure stays, because it lets the container start with its previous image
			expired.Since, expired.Until = f.Since.Rebase(now), now
			expired.Count, expired.Announced = 0, 0
			cr.Failure = &expired
		}
		rec.Containers[name] = cr
	}
}

func (b *builder) reportCrashLoopBackoff(c *corev1.Container, cr pod.ContainerRecord, exit *pod.Exit, until pod.Timestamp) {
	b.requeueAt(until)
	message := fmt.Sprintf("back-off %s restarting failed container=%s pod=%s_%s(%s)",
		cr.Backoff.Delay, c.Name, b.Pod.Name, b.Pod.Namespace, b.Pod.UID)
	b.setWaitingUntil(until, c.Name, "CrashLoopBackOff", message)
	if eventRecorded := cr.Backoff.Announced == exit.ContainerID; eventRecorded {
		return
	}
	cr.Backoff.Announced = exit.ContainerID
	b.rec.SetContainer(c.Name, cr)
	b.recordEvent(c.Name, corev1.EventTypeWarning, "BackOff",
		fmt.Sprintf("Back-off restarting failed container %s in pod %s", c.Name, pod.KeyOf(b.Pod)))
}

// reportPullBackoff reports a failed pull and the time of its retry. Errors caused by the spec or the node keep their
// own reason instead of ImagePullBackOff.
func (b *builder) reportPullBackoff(c *corev1.Container, cr pod.ContainerRecord) {
	f := *cr.Failure
	switch f.Reason {
	case "ErrImagePull", "RegistryUnavailable", "SignatureValidationFailed":
	default:
		b.setFailedUntil(f.Until, c.Name, &f)
		return
	}
	backoff := fmt.Sprintf("Back-off pulling image %q", c.Image)
	b.setFailedUntil(f.Until, c.Name, &pod.Failure{
		Reason: "ImagePullBackOff", Message: fmt.Sprintf("%s: %s: %s", backoff, f.Reason, f.Message), Cause: f.Cause,
	})
	if eventRecorded := f.Announced == f.Count; eventRecorded {
		return
	}
	f.Announced = f.Count
	cr.Failure = &f
	b.rec.SetContainer(c.Name, cr)
	b.recordEvent(c.Name, corev1.EventTypeNormal, "BackOff", backoff)
}
