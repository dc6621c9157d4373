package podworkers_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

// A slow pull delays neither the start nor the restart of another container.
func TestSlowPull(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.delay["pull slow:1"] = 10 * time.Minute
		p := newPod("p", container("slow"), container("quick"))
		queue := b.start(p)
		b.settle()
		require.Equal(b, map[string]string{"quick": "running"}, b.states(p.UID))
		require.Contains(b, b.sink.waitingReasons(p.UID), pod.Wait{Container: "slow", Reason: "ContainerCreating"})
		b.exit(p.UID, "quick", 1)
		b.sendStatus(queue, p)
		require.Equal(b, 2, b.callCount("start", "quick"))
		time.Sleep(10 * time.Minute)
		b.settle()
		require.Equal(b, 1, b.callCount("start", "slow"))
		require.Equal(b, 1, b.callCount("pull", "slow:1"))
	})
}

// Changing the image cancels the obsolete pull without an event, and starts the new one.
func TestImageChangesDuringPull(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.delay["pull main:1"] = time.Hour
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		b.sink.takeEvents()
		next := p.DeepCopy()
		next.Spec.Containers[0].Image = "main:2"
		queue.Add(podworkers.Update{Pod: next})
		b.settle()
		require.Equal(b, "main:2", b.podStatus(p.UID).Containers[0].Image)
		require.Equal(b, 1, b.callCount("pull", "main:1"))
		require.Equal(b, pod.ClassCancelled, pod.ClassOf(b.result("pull", "main:1")))
		for _, e := range b.sink.takeEvents() {
			require.NotContains(b, e, "main:1")
		}
	})
}

// A canceled pull is restarted if the image changes back.
func TestImageChangesBackDuringPull(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.delay["pull main:1"], b.delay["pull main:2"] = time.Minute, time.Hour
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		next := p.DeepCopy()
		next.Spec.Containers[0].Image = "main:2"
		queue.Add(podworkers.Update{Pod: next})
		b.settle()
		queue.Add(podworkers.Update{Pod: p})
		time.Sleep(2 * time.Minute)
		require.Equal(b, 2, b.callCount("pull", "main:1"))
		require.Equal(b, "main:1", b.podStatus(p.UID).Containers[0].Image)
	})
}

// The old container keeps running until the new image is pulled, even if that never succeeds.
func TestInPlaceUpdateWaitsForPull(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		b.delay["pull main:2"] = time.Minute
		b.fails["pull main:2"] = []error{pod.Errorf(pod.ClassNotFound, "ErrImagePull", "no such tag")}
		next := p.DeepCopy()
		next.Spec.Containers[0].Image = "main:2"
		queue.Add(podworkers.Update{Pod: next})
		time.Sleep(61 * time.Second)
		b.settle()
		require.Empty(b, b.stopCalls())
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		require.Contains(b, warnings(b.sink.takeEvents()), `Warning Failed main: Failed to pull image "main:2": no such tag`)
		time.Sleep(2 * time.Minute)
		b.settle()
		require.Equal(b, []string{"main 30s"}, b.stopCalls())
		require.Contains(b, b.sink.takeEvents(), "Normal Killing main: Container main definition changed, will be restarted")
		o := b.podStatus(p.UID)
		require.Equal(b, "main:2", o.Containers[0].Image)
		require.Equal(b, pod.StateRunning, o.Containers[0].State)
		require.EqualValues(b, 1, o.Containers[0].Attempt)
		stopped, pulled := b.callTimes("stop", "main 30s")[0], b.callTimes("pull", "main:2")[1].Add(time.Minute)
		require.False(b, stopped.Before(pulled))
	})
}

// Pulls back off from 10 s to 300 s, without runtime calls in between.
func TestPullBackoff(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.fails["pull"] = slices.Repeat([]error{pod.Errorf(pod.ClassUnavailable, "RegistryUnavailable", "no route")}, 9)
		p := newPod("p")
		b.start(p)
		time.Sleep(time.Hour)
		b.settle()
		require.Equal(b, []int{10, 20, 40, 80, 160, 300, 300, 300, 300}, intervals(b.callTimes("pull")))
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		require.Less(b, b.callCount("inspect"), 8)
	})
}

// intervals returns the intervals between consecutive times, in seconds.
func intervals(at []time.Time) []int {
	var list []int
	for i := 1; i < len(at); i++ {
		list = append(list, int(at[i].Sub(at[i-1]).Round(100*time.Millisecond).Seconds()))
	}
	return list
}

// A container that exits while its new image cannot be pulled restarts with the old image, and is updated once the pull
// succeeds.
func TestRestartWithPreviousImage(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		oldImageID := b.podStatus(p.UID).Containers[0].ImageID
		b.fails["pull"] = slices.Repeat([]error{errors.New("no such tag")}, 3)
		updated := p.DeepCopy()
		updated.Spec.Containers[0].Image = "main:2"
		queue.Add(podworkers.Update{Pod: updated})
		b.settle()
		b.exit(p.UID, "main", 1)
		queue.Add(podworkers.Update{Status: new(b.podStatus(p.UID))})
		b.settle()
		o := b.podStatus(p.UID)
		require.Equal(b, pod.StateRunning, o.Containers[0].State)
		require.EqualValues(b, 1, o.Containers[0].Attempt)
		require.Equal(b, p.Spec.Containers[0].Image, o.Containers[0].Image)
		require.Equal(b, oldImageID, o.Containers[0].ImageID)
		time.Sleep(2 * time.Minute) // wait out the pull back-off
		b.settle()
		o = b.podStatus(p.UID)
		require.Equal(b, "main:2", o.Containers[0].Image)
		require.Equal(b, pod.StateRunning, o.Containers[0].State)
	})
}
