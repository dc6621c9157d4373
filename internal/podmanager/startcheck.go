package podmanager

import (
	"cmp"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podmanager/admission"
)

// No update stops a working container until its successor can start (INV-38). This file has that rule for updates of
// pods and of their sidecars.

// checkGrowth returns why a running pod cannot get the resources of next in place, or nil.
func (n *Node) checkGrowth(current, next *corev1.Pod, admittedPods []admission.AdmittedPod, now pod.Timestamp) *rejection {
	request := []admission.Resize{admission.NewResize(current, next, now)}
	result := admission.AdmitResizes(admission.AmountsOf(n.Allocatable), admittedPods, request)[0]
	if result.Reason == "" {
		return nil
	}
	return &rejection{Reason: "Resize" + result.Reason, Message: result.Message, eventKey: result.Reason}
}

// IsPulling reports whether the pull of one of the images is in progress.
func (n *Node) IsPulling(images []string) bool { return n.checkImages(images).pullingImage != "" }

// CannotStartSidecars returns why the containers of next cannot replace the sidecars of a pod, or the zero value. poll means that
// no event may tell when that ends.
func (n *Node) CannotStartSidecars(next *corev1.Pod, now pod.Timestamp) (why pod.Cause, poll bool) {
	var images []string
	for container := range pod.Containers(&next.Spec) {
		images = append(images, container.Image)
	}
	missing := n.checkDependencies(next, images, now)
	return missing.sidecarBlockReason(next), missing.objectErr != nil && missing.failedImage == ""
}

// missingDependencies is what new containers lack in order to start.
type missingDependencies struct {
	objectErr error     // a ConfigMap, Secret, claim or host path is missing
	pathWait  pod.Cause // a host path has not answered
	missingImages
}

// missingImages names the first image whose pull has failed, and the first whose pull is in progress.
type missingImages struct {
	failedImage, pullingImage string
	failedPull                prereq.ImageState
}

// checkDependencies checks the objects that next references, and the given images.
func (n *Node) checkDependencies(next *corev1.Pod, images []string, now pod.Timestamp) missingDependencies {
	missing := missingDependencies{missingImages: n.checkImages(images)}
	if n.CheckObjects == nil {
		return missing
	}
	paths, err := n.CheckObjects(next)
	missing.objectErr = err
	if err == nil {
		missing.pathWait, missing.objectErr = n.paths.check(paths, now)
	}
	return missing
}

func (n *Node) checkImages(images []string) (missing missingImages) {
	for _, image := range images {
		state := n.images[image]
		failed := state.Failure != ""
		if failed && missing.failedImage == "" {
			missing.failedImage = image
			missing.failedPull = state
			missing.failedPull.Cause.Awaited = pod.Awaited{Kind: pod.AwaitedImage, Name: image}
		}
		pulling := !state.Present && !failed
		if pulling && missing.pullingImage == "" {
			missing.pullingImage = image
		}
	}
	return missing
}

// podRejection returns why the update of a pod must wait, or nil. A missing object comes first, because no image is
// pulled until the objects exist.
func (m missingDependencies) podRejection() *rejection {
	switch {
	case m.objectErr != nil:
		return newRejection(pod.ReasonOf(m.objectErr, "CreateContainerConfigError"), m.objectErr.Error()).withCause(pod.CauseOf(m.objectErr))
	case m.failedImage != "":
		return newRejection("ErrImagePull", m.failedPull.Failure).withCause(m.failedPull.Cause)
	case m.pullingImage != "":
		return newRejection(reasonPulling, fmt.Sprintf("image %q is being pulled for the next version", m.pullingImage)).
			withCause(pod.Cause{Awaited: pod.Awaited{Kind: pod.AwaitedImage, Name: m.pullingImage}})
	case m.pathWait.Text != "":
		return newRejection(reasonPathPending, m.pathWait.Text).withCause(m.pathWait)
	}
	return nil
}

// sidecarBlockReason returns why the sidecars in next cannot replace the sidecars of a pod, or the zero value. A SidecarSet pulls its
// images regardless of objects, so a failed pull comes first. A pull in progress does not block one pod: the whole rollout waits for it.
func (m missingDependencies) sidecarBlockReason(next *corev1.Pod) pod.Cause {
	for container := range pod.Containers(&next.Spec) {
		if m.failedImage != "" && container.Image == m.failedImage {
			cause := m.failedPull.Cause
			cause.Text = container.Name + ": ErrImagePull: " + cmp.Or(cause.Text, m.failedPull.Failure)
			return cause
		}
	}
	if m.objectErr != nil {
		return pod.CauseOf(m.objectErr)
	}
	return m.pathWait
}
