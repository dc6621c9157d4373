package e2e

import (
	"fmt"
	"slices"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// swapStories: another image at any time of a pod's life (SWP rows).
func swapStories() []story {
	return slices.Concat(
		policies("swap while running", swapRunning),
		policies("swap while initialising", swapInitialising),
		policies("swap after failed startup", func(s *scene, policy corev1.RestartPolicy) { swapFailed(s, policy, startup("ok", 1)) }),
		policies("swap after failed liveness", func(s *scene, policy corev1.RestartPolicy) { swapFailed(s, policy, liveness("ok", 1)) }),
		policies("swap while terminating", swapTerminating),
		policies("swap of a sidecar", swapSidecar),
		[]story{
			{"swap of a sidecar before the rest", swapEarlySidecar},
			{"swap and back", swapBack},
			{"swap to an image that is not there", swapMissing},
		},
	)
}

// swapRunning: one container is another one, the rest of the pod is as it was.
func swapRunning(s *scene, policy corev1.RestartPolicy) {
	p := s.pod(policy, initial("prep", once("prep", 0)), normal("main", stays("main", 0)), normal("other", stays("other", 0)))
	s.apply(p)
	before := s.awaitReady()
	s.awaitLine("main", 1)
	s.apply(swapped(p, imageTwo, "main"))
	after := s.await("swapped", func(p *corev1.Pod) bool {
		return restarts(p, "main") == 1 && isReady(p) && of(p, "main").Image == imageTwo
	})
	s.awaitLine("main", 2)
	s.awaitEvent("Killing Container main definition changed, will be restarted")
	require.Equal(s, before.UID, after.UID)
	require.Equal(s, before.Status.PodIP, after.Status.PodIP)
	require.Equal(s, of(&before, "other"), of(&after, "other"))
	require.NotEqual(s, of(&before, "main").ImageID, of(&after, "main").ImageID)
	require.EqualValues(s, 0, of(&after, "main").LastTerminationState.Terminated.ExitCode)
	for line, times := range map[string]int{"prep": 1, "main": 2, "main-term": 1, "other": 1, "other-term": 0} {
		require.Equal(s, times, s.count(line), line)
	}
	require.NotContains(s, s.seenPhases(after.UID), corev1.PodSucceeded)
	require.NotContains(s, s.seenPhases(after.UID), corev1.PodFailed)
}

// swapInitialising: another image of an init container takes a new instance, in which all
// begins anew: the program is to find what that version prepares.
func swapInitialising(s *scene, policy corev1.RestartPolicy) {
	p := s.pod(policy, initial("done", once("done", 0)), initial("prep", until("prep", "go", 0)), normal("main", stays("main", 0)))
	s.apply(p)
	s.awaitWrote("done", "prep")
	before, _ := s.seen()
	s.apply(swapped(p, imageTwo, "done", "prep", "main"))
	s.awaitEvent("Replacing ")
	s.touch("go")
	after := s.await("the next instance is ready", func(p *corev1.Pod) bool { return isReady(p) && p.UID != before.UID })
	s.eventually("all ran in order", func() bool {
		wrote := s.wrote()
		return slices.Equal([]string{"done", "prep", "prep-end", "main"}, wrote[max(len(wrote)-4, 0):])
	})
	require.Equal(s, 1, s.count("main"))
	require.Equal(s, imageTwo, of(&after, "main").Image)
	require.Equal(s, imageTwo, of(&after, "prep").Image)
	for _, name := range []string{"done", "prep", "main"} {
		require.EqualValues(s, 0, restarts(&after, name), name)
	}
}

// swapFailed: what failed a probe comes again with the new
// image, however it ended; under Never it does not come again at all.
func swapFailed(s *scene, policy corev1.RestartPolicy, probe with) {
	p := s.pod(policy, normal("main", stays("main", 0), probe))
	s.apply(p)
	s.awaitLine("main-term", 1)
	if policy == corev1.RestartPolicyNever {
		s.awaitPhase(corev1.PodSucceeded) // it ended with 0
		s.apply(swapped(p, imageTwo, "main"))
		s.holds(aWhile, "it stays over", func() bool {
			p, there := s.seen()
			return there && p.Status.Phase == corev1.PodSucceeded
		})
		require.Equal(s, []string{"main", "main-term"}, s.wrote())
		return
	}
	s.await("it comes again", func(p *corev1.Pod) bool { return restarts(p, "main") >= 1 })
	s.apply(swapped(p, imageTwo, "main"))
	s.await("with the new image", func(p *corev1.Pod) bool { return of(p, "main").Image == imageTwo })
	s.touch("ok")
	after := s.awaitReady()
	require.Equal(s, imageTwo, of(&after, "main").Image)
	require.NotNil(s, of(&after, "main").LastTerminationState.Terminated)
}

// swapTerminating: INV-3, INV-4. What ends, ends; the new image is for the next instance.
func swapTerminating(s *scene, policy corev1.RestartPolicy) {
	p := s.pod(policy, normal("main", "trap 'echo main-term >> LOG; sleep 2; echo main-end >> LOG; exit 0' TERM; echo main >> LOG; sleep 100000 & wait"))
	s.apply(p)
	before := s.awaitReady()
	s.awaitWrote("main")
	s.remove()
	s.awaitWrote("main", "main-term")
	s.apply(swapped(p, imageTwo, "main"))
	after := s.await("another one is ready", func(p *corev1.Pod) bool { return p.UID != before.UID && isReady(p) })
	s.awaitWrote("main", "main-term", "main-end", "main")
	require.Equal(s, imageTwo, of(&after, "main").Image)
	require.EqualValues(s, 0, restarts(&after, "main"), "it is another pod")
}

// swapSidecar: it is swapped under any policy, and the others stay.
func swapSidecar(s *scene, policy corev1.RestartPolicy) {
	p := s.pod(policy, sidecar("side", stays("side", 0)), initial("prep", once("prep", 0)), normal("main", stays("main", 0)))
	s.apply(p)
	before := s.awaitReady()
	s.awaitLine("main", 1)
	s.apply(swapped(p, imageTwo, "side"))
	after := s.await("swapped", func(p *corev1.Pod) bool {
		return restarts(p, "side") == 1 && isReady(p) && of(p, "side").Image == imageTwo
	})
	s.awaitLine("side", 2)
	s.before("prep", "main")
	require.Equal(s, of(&before, "main"), of(&after, "main"))
	for line, times := range map[string]int{"side": 2, "side-term": 1, "prep": 1, "main": 1, "main-term": 0} {
		require.Equal(s, times, s.count(line), line)
	}
}

// swapEarlySidecar: INV-8. One that is swapped before the pod is initialised
// has to start again before anything else does.
func swapEarlySidecar(s *scene) {
	p := s.pod(corev1.RestartPolicyAlways, sidecar("side", stays("side", 0), startup("up", 1000)), normal("main", stays("main", 0)))
	s.apply(p)
	s.awaitWrote("side")
	s.apply(swapped(p, imageTwo, "side"))
	s.awaitWrote("side", "side-term", "side")
	s.holds(aWhile, "main waits", func() bool { return s.count("main") == 0 })
	s.touch("up")
	after := s.awaitReady()
	s.awaitWrote("side", "side-term", "side", "main")
	require.EqualValues(s, 1, restarts(&after, "side"))
}

// swapBack: the image from before is an image like any other.
func swapBack(s *scene) {
	p := s.pod(corev1.RestartPolicyAlways, normal("main", stays("main", 0)))
	s.apply(p)
	before := s.awaitReady()
	for i, ref := range []string{imageTwo, imageOne, imageTwo} {
		s.awaitLine("main", i+1)
		s.apply(swapped(p, ref, "main"))
		s.await(fmt.Sprint("swap ", i), func(p *corev1.Pod) bool {
			return int(restarts(p, "main")) == i+1 && isReady(p) && of(p, "main").Image == ref
		})
	}
	after := s.awaitReady()
	require.Equal(s, before.Status.PodIP, after.Status.PodIP)
}

// swapMissing: while the new image cannot be pulled the container runs on as it
// was, also when it ends.
func swapMissing(s *scene) {
	p := s.pod(corev1.RestartPolicyAlways, normal("main", until("main", "go", 1)))
	s.apply(p)
	s.awaitLine("main", 1)
	s.apply(swapped(p, imageMissing, "main"))
	s.awaitEvent("Back-off pulling image")
	s.touch("go")
	s.await("it comes again", func(p *corev1.Pod) bool { return restarts(p, "main") >= 1 && of(p, "main").Image == imageOne })
	s.awaitLine("main", 2)
}
