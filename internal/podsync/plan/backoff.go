package plan

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// backoffKey binds a restart delay to what would run: another image, other resources
// or another definition start without delay. Resources are written down as
// sizes: their own text differs between one that was read from disk and one that was
// not.
func (b *builder) backoffKey(c *corev1.Container) string {
	key := c.Image + " " + pod.ResourcesOf(&c.Resources).String()
	if hash := pod.DefinitionHash(b.Pod, c); pod.Injected(c) || hash != pod.ContainerHash(c) {
		key += " " + hash
	}
	return key
}

// backoffOver reports whether the container may be started again. The delay
// counts from the end of the last instance and grows once per restart; its expiry is an exact wake-up.
func (b *builder) backoffOver(c *corev1.Container) bool {
	if b.rec.Restart.Begun(c.Name) {
		return true // somebody asked for it
	}
	cr := b.rec.Container(c.Name)
	ended := lastEnd(cr)
	if ended == nil || cr.Backoff.Charged == ended.ContainerID {
		return true
	}
	if cr.Replacing == ended.ContainerID && (ended.Image != c.Image || !pod.SameHash(ended.Hash, pod.DefinitionHash(b.Pod, c))) {
		return true // a swap starts with a clean slate
	}
	if ended.SandboxID != b.active.ID && ended.FromOutside() {
		return true // it went down with its sandbox, which is no crash of its own
	}
	known := cr.Backoff.Key == b.backoffKey(c) && cr.Backoff.Updated.Since(ended.At) <= b.Limits.BackoffReset
	if known {
		until := ended.At.Add(cr.Backoff.Delay)
		if until.Until(b.Now) > 0 {
			b.holdBackoff(c, cr, ended, until)
			return false
		}
	}
	delay := b.Limits.BackoffInitial
	if known {
		delay = cr.Backoff.Delay * 2
	}
	cr.Backoff = pod.Backoff{
		Key:     b.backoffKey(c),
		Delay:   min(delay, b.Limits.BackoffMax),
		Updated: b.Now,
		Charged: ended.ContainerID,
	}
	b.rec.SetContainer(c.Name, cr)
	return true
}

func (b *builder) holdBackoff(c *corev1.Container, cr pod.ContainerRecord, ended *pod.Exit, until pod.Timestamp) {
	b.wake(until)
	message := fmt.Sprintf("back-off %s restarting failed container=%s pod=%s_%s(%s)",
		cr.Backoff.Delay, c.Name, b.Pod.Name, b.Pod.Namespace, b.Pod.UID)
	b.waitUntil(until, c.Name, "CrashLoopBackOff", message)
	if cr.Backoff.Announced == ended.ContainerID {
		return
	}
	cr.Backoff.Announced = ended.ContainerID
	b.rec.SetContainer(c.Name, cr)
	b.event(c.Name, corev1.EventTypeWarning, "BackOff",
		fmt.Sprintf("Back-off restarting failed container %s in pod %s", c.Name, pod.KeyOf(b.Pod)))
}

// holdPull tells that a pull failed and when it is tried again.
// What the spec or this machine is to blame for is no back-off and keeps its own
// reason.
func (b *builder) holdPull(c *corev1.Container, cr pod.ContainerRecord) {
	f := *cr.Failure
	switch f.Reason {
	case "ErrImagePull", "RegistryUnavailable", "SignatureValidationFailed":
	default:
		b.waitUntil(f.Until, c.Name, f.Reason, f.Message)
		return
	}
	backoff := fmt.Sprintf("Back-off pulling image %q", c.Image)
	b.waitUntil(f.Until, c.Name, "ImagePullBackOff", fmt.Sprintf("%s: %s: %s", backoff, f.Reason, f.Message))
	if f.Announced == f.Count {
		return
	}
	f.Announced = f.Count
	cr.Failure = &f
	b.rec.SetContainer(c.Name, cr)
	b.event(c.Name, corev1.EventTypeNormal, "BackOff", backoff)
}

// retryAfter returns the wait after the n-th failure in a row (n from 1).
func retryAfter(n int, initial, longest time.Duration) time.Duration {
	d := initial
	for range n - 1 {
		if d > longest {
			break // further doubling would overflow
		}
		d *= 2
	}
	return min(d, longest)
}
