package sim

import (
	"strings"
	"time"
)

// This file models the faults of sidecar images that the other scenarios lack.

// needsPeer reports whether an image never listens. In a hot upgrade it passes its probe while the other slot answers it.
func needsPeer(image string) bool { return strings.HasPrefix(image, "deaf") }

// isBrokenImage reports whether an image can never be pulled, or never stays ready.
func isBrokenImage(image string) bool {
	return neverReady(image) || needsPeer(image) || strings.HasPrefix(image, "bad")
}

// breakImage makes a working image fail for a while. That also breaks a rollback to it, or the reset of a slot.
func (r *rollouts) breakImage() {
	w := r.w
	image := oneOf(r, "good-1", "good-1", "good-2", "good-3", emptyImage)
	until := w.now + oneOf(r, 30*time.Second, 3*time.Minute, 6*time.Minute)
	if image == emptyImage || r.chance(0.5) {
		w.logf("image %s cannot be pulled until %v", image, until)
		r.unpullableUntil[image] = until
		delete(w.node.presentImages, image)
		return
	}
	w.logf("image %s does not become ready until %v", image, until)
	r.unreadyUntil[image] = until
}

func (r *rollouts) cannotPull(image string) bool {
	return r != nil && r.w.now < r.unpullableUntil[image]
}

// applyImageFaults sets when a started container passes its probes.
func (r *rollouts) applyImageFaults(c *container) {
	r.w.failIfBroken(c)
	c.healthyAt = max(c.healthyAt, r.unreadyUntil[c.Image])
	if needsPeer(c.Image) && !r.hasListeningPeer(c) {
		c.healthyAt = never
	}
}

func (r *rollouts) hasListeningPeer(c *container) bool {
	if c.slot == nil {
		return false
	}
	peer := r.latestContainer(c.uid, otherSlot(c.Name))
	return peer != nil && peer.alive && peer.Image != emptyImage && !isBrokenImage(peer.Image)
}

// failDependentPeer is called when a slot exits. It makes the other slot fail if that depended on it.
func (r *rollouts) failDependentPeer(exited *container) {
	peer := r.latestContainer(exited.uid, otherSlot(exited.Name))
	if peer != nil && peer.slot != nil && needsPeer(peer.Image) {
		peer.healthyAt = never
		peer.slot.serving = false
	}
}
