package plan

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// reasonLaunch is the waiting reason of a container that is blocked by one of a higher launch priority.
const reasonLaunch = "LaunchPriority"

// launchState is whether the launch order allows a normal container to start.
type launchState uint8

const (
	launchAllowed launchState = iota // the container may start
	launchWaiting                    // a container of a higher priority is not ready yet
	launchFailed                     // a container of a higher priority failed permanently
)

// checkLaunchOrder returns the launch state of the normal container at index. A container first starts in a sandbox
// when all containers of a higher priority are ready; its restarts do not wait. Its image is pulled while it waits.
func (b *builder) checkLaunchOrder(index int) launchState {
	c := &b.Pod.Spec.Containers[index]
	cr := b.rec.Container(c.Name)
	if !pod.HasLaunchPriorities(b.Pod) || b.launched(c, cr) {
		return launchAllowed
	}
	priority, _ := pod.LaunchPriority(b.Pod, index) // an invalid priority is 0
	for i := range b.Pod.Spec.Containers {
		other := &b.Pod.Spec.Containers[i]
		if n, _ := pod.LaunchPriority(b.Pod, i); n <= priority || b.launchComplete(other) {
			continue
		}
		otherRecord := b.rec.Container(other.Name)
		if e := otherRecord.Exit; e != nil && !b.shouldStart(other, otherRecord) && !b.hasLiveInstance(other.Name) {
			b.setWaiting(c.Name, reasonLaunch, fmt.Sprintf(
				"cannot start: container %s has a higher launch priority, exited with code %d and will not be restarted", other.Name, e.ExitCode))
			return launchFailed
		}
		b.setWaiting(c.Name, reasonLaunch, fmt.Sprintf("container %s has a higher launch priority and is not ready yet", other.Name))
		if _, created := b.Observed.LatestIn(b.sandbox.ID, c.Name); !created {
			b.ensureImage(c)
		}
		return launchWaiting
	}
	cr.LaunchedIn = b.sandbox.ID
	b.rec.SetContainer(c.Name, cr)
	return launchAllowed
}

// launched reports whether a container was already allowed to start in this sandbox. If the record of that is lost,
// having run proves it.
func (b *builder) launched(c *corev1.Container, cr pod.ContainerRecord) bool {
	inst, found := b.Observed.LatestIn(b.sandbox.ID, c.Name)
	return cr.LaunchedIn == b.sandbox.ID || found && inst.State != pod.StateCreated || cr.Exit != nil && cr.Exit.SandboxID == b.sandbox.ID
}

// launchComplete reports whether a container no longer blocks lower priorities: it is ready, has completed
// successfully, or is a standby container.
func (b *builder) launchComplete(c *corev1.Container) bool {
	if pod.Standby(b.Pod)[c.Name] {
		return true
	}
	inst, _ := b.Observed.LatestIn(b.sandbox.ID, c.Name)
	if inst.State == pod.StateRunning {
		return b.isReady(c, inst)
	}
	cr := b.rec.Container(c.Name)
	return cr.Exit != nil && !isFailedExit(cr.Exit) && !b.shouldStart(c, cr)
}

// launchRank returns the position in the launch order of the normal container at index. Ties keep the spec order.
func (b *builder) launchRank(index int) int {
	priority, _ := pod.LaunchPriority(b.Pod, index) // an invalid priority is 0
	rank := 0
	for i := range b.Pod.Spec.Containers {
		if n, _ := pod.LaunchPriority(b.Pod, i); n > priority || n == priority && i < index {
			rank++
		}
	}
	return rank
}
