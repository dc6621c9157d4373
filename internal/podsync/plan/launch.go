package plan

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// reasonLaunch is the reason of a container that waits for its turn.
const reasonLaunch = "LaunchPriority"

// turn is whether a normal container may start as far as the others are concerned.
type turn uint8

const (
	turnCame  turn = iota // nothing is in its way
	turnLater             // another one is to be ready first
	turnNever             // another one was to be ready first, and ended for good
)

// turnOf says whether the turn of the normal container at a place in the list has come.
// A pod can have priorities: then each starts for the first time in a sandbox when all
// of a higher one are ready. What becomes of those later holds up nobody any more.
// The image is fetched meanwhile.
func (b *builder) turnOf(place int) turn {
	c := &b.Pod.Spec.Containers[place]
	cr := b.rec.Container(c.Name)
	if !pod.HasLaunchPriorities(b.Pod) || b.launched(c, cr) {
		return turnCame
	}
	mine, _ := pod.LaunchPriority(b.Pod, place) // an invalid priority is 0
	for i := range b.Pod.Spec.Containers {
		other := &b.Pod.Spec.Containers[i]
		if n, _ := pod.LaunchPriority(b.Pod, i); n <= mine || b.launchedWell(other) {
			continue
		}
		if e := b.rec.Container(other.Name).Exit; e != nil && !b.runsAgain(other, b.rec.Container(other.Name)) && !b.stillLive(other.Name) {
			b.wait(c.Name, reasonLaunch, fmt.Sprintf("it does not start, since container %s of a higher priority ended with code %d and does not "+
				"run again", other.Name, e.ExitCode))
			return turnNever
		}
		b.wait(c.Name, reasonLaunch, fmt.Sprintf("container %s of a higher priority is not ready yet", other.Name))
		if _, made := b.Observed.LatestIn(b.active.ID, c.Name); !made {
			b.image(c)
		}
		return turnLater
	}
	cr.LaunchedIn = b.active.ID
	b.rec.SetContainer(c.Name, cr)
	return turnCame
}

// launched reports whether the turn of a container came before in this sandbox: it was
// noted or, where that note is lost, the container has run.
func (b *builder) launched(c *corev1.Container, cr pod.ContainerRecord) bool {
	inst, seen := b.Observed.LatestIn(b.active.ID, c.Name)
	return cr.LaunchedIn == b.active.ID || seen && inst.State != pod.StateCreated || cr.Exit != nil && cr.Exit.SandboxID == b.active.ID
}

// launchedWell reports whether nobody waits for a container: it is ready, it did its
// work for good, or it only stands by.
func (b *builder) launchedWell(c *corev1.Container) bool {
	if pod.Standby(b.Pod)[c.Name] {
		return true
	}
	inst, _ := b.Observed.LatestIn(b.active.ID, c.Name)
	if inst.State == pod.StateRunning {
		return b.isReady(c, inst)
	}
	cr := b.rec.Container(c.Name)
	return cr.Exit != nil && !failedExit(cr.Exit) && !b.runsAgain(c, cr)
}

// launchPlace returns how many normal containers start before the one at a place in
// the list: those of a higher priority, and those of its own that are listed earlier.
func (b *builder) launchPlace(place int) int {
	mine, _ := pod.LaunchPriority(b.Pod, place) // an invalid priority is 0
	before := 0
	for i := range b.Pod.Spec.Containers {
		if n, _ := pod.LaunchPriority(b.Pod, i); n > mine || n == mine && i < place {
			before++
		}
	}
	return before
}
