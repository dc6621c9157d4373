package e2e

import (
	"fmt"
	"slices"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// inPlaceUpdateScenarios change an image at each point of a pod's lifecycle.
func inPlaceUpdateScenarios() []scenario {
	return slices.Concat(
		forEachPolicy("image update while running", updateWhileRunning),
		forEachPolicy("image update while initializing", updateWhileInitializing),
		forEachPolicy("image update after failed startup", func(s *scenarioT, policy corev1.RestartPolicy) {
			updateAfterFailedProbe(s, policy, startupProbe("ok", 1))
		}),
		forEachPolicy("image update after failed liveness", func(s *scenarioT, policy corev1.RestartPolicy) {
			updateAfterFailedProbe(s, policy, livenessProbe("ok", 1))
		}),
		forEachPolicy("image update while terminating", updateWhileTerminating),
		forEachPolicy("image update of a sidecar", updateSidecar),
		[]scenario{
			{"sidecar image update while initializing", updateSidecarDuringInit},
			{"image update and revert", updateAndRevert},
			{"update to a missing image", updateToMissingImage},
		},
	)
}

// updateWhileRunning: only the changed container is replaced.
func updateWhileRunning(s *scenarioT, policy corev1.RestartPolicy) {
	p := s.pod(policy, initContainer("prep", exitWith("prep", 0)), regular("main", runUntilTerm("main", 0)), regular("other", runUntilTerm("other", 0)))
	s.apply(p)
	before := s.awaitReady()
	s.awaitLine("main", 1)
	s.apply(withImage(p, imageTwo, "main"))
	after := s.await("updated", func(p *corev1.Pod) bool {
		return restarts(p, "main") == 1 && isReady(p) && statusOf(p, "main").Image == imageTwo
	})
	s.awaitLine("main", 2)
	s.awaitEvent("Killing Container main definition changed, will be restarted")
	require.Equal(s, before.UID, after.UID)
	require.Equal(s, before.Status.PodIP, after.Status.PodIP)
	require.Equal(s, statusOf(&before, "other"), statusOf(&after, "other"))
	require.NotEqual(s, statusOf(&before, "main").ImageID, statusOf(&after, "main").ImageID)
	require.EqualValues(s, 0, statusOf(&after, "main").LastTerminationState.Terminated.ExitCode)
	for line, times := range map[string]int{"prep": 1, "main": 2, "main-term": 1, "other": 1, "other-term": 0} {
		require.Equal(s, times, s.count(line), line)
	}
	require.NotContains(s, s.seenPhases(after.UID), corev1.PodSucceeded)
	require.NotContains(s, s.seenPhases(after.UID), corev1.PodFailed)
}

// updateWhileInitializing: a changed init container image recreates the pod, because the application depends on what that
// version prepares.
func updateWhileInitializing(s *scenarioT, policy corev1.RestartPolicy) {
	p := s.pod(policy, initContainer("done", exitWith("done", 0)), initContainer("prep", runUntilFile("prep", "go", 0)), regular("main", runUntilTerm("main", 0)))
	s.apply(p)
	s.awaitOutputLines("done", "prep")
	before, _ := s.current()
	s.apply(withImage(p, imageTwo, "done", "prep", "main"))
	s.awaitEvent("Replacing ")
	s.touch("go")
	after := s.await("the replacement pod is ready", func(p *corev1.Pod) bool { return isReady(p) && p.UID != before.UID })
	s.eventually("all ran in order", func() bool {
		wrote := s.podOutput()
		return slices.Equal([]string{"done", "prep", "prep-end", "main"}, wrote[max(len(wrote)-4, 0):])
	})
	require.Equal(s, 1, s.count("main"))
	require.Equal(s, imageTwo, statusOf(&after, "main").Image)
	require.Equal(s, imageTwo, statusOf(&after, "prep").Image)
	for _, name := range []string{"done", "prep", "main"} {
		require.EqualValues(s, 0, restarts(&after, name), name)
	}
}

// updateAfterFailedProbe: a container that failed a probe restarts with the new image regardless of its exit code, except with
// restartPolicy Never.
func updateAfterFailedProbe(s *scenarioT, policy corev1.RestartPolicy, probe containerOption) {
	p := s.pod(policy, regular("main", runUntilTerm("main", 0), probe))
	s.apply(p)
	s.awaitLine("main-term", 1)
	if policy == corev1.RestartPolicyNever {
		s.awaitPhase(corev1.PodSucceeded) // the exit code is 0
		s.apply(withImage(p, imageTwo, "main"))
		s.consistently(quietPeriod, "the pod stays Succeeded", func() bool {
			p, exists := s.current()
			return exists && p.Status.Phase == corev1.PodSucceeded
		})
		require.Equal(s, []string{"main", "main-term"}, s.podOutput())
		return
	}
	s.await("restarted", func(p *corev1.Pod) bool { return restarts(p, "main") >= 1 })
	s.apply(withImage(p, imageTwo, "main"))
	s.await("with the new image", func(p *corev1.Pod) bool { return statusOf(p, "main").Image == imageTwo })
	s.touch("ok")
	after := s.awaitReady()
	require.Equal(s, imageTwo, statusOf(&after, "main").Image)
	require.NotNil(s, statusOf(&after, "main").LastTerminationState.Terminated)
}

// updateWhileTerminating: termination is irreversible, so the new image applies to the replacement pod (INV-3, INV-4).
func updateWhileTerminating(s *scenarioT, policy corev1.RestartPolicy) {
	p := s.pod(policy, regular("main", "trap 'echo main-term >> LOG; sleep 2; echo main-end >> LOG; exit 0' TERM; echo main >> LOG; sleep 100000 & wait"))
	s.apply(p)
	before := s.awaitReady()
	s.awaitOutputLines("main")
	s.remove()
	s.awaitOutputLines("main", "main-term")
	s.apply(withImage(p, imageTwo, "main"))
	after := s.await("the replacement pod is ready", func(p *corev1.Pod) bool { return p.UID != before.UID && isReady(p) })
	s.awaitOutputLines("main", "main-term", "main-end", "main")
	require.Equal(s, imageTwo, statusOf(&after, "main").Image)
	require.EqualValues(s, 0, restarts(&after, "main"), "the replacement pod has no restarts")
}

// updateSidecar: a sidecar is updated in place under every restart policy, and the other containers keep running.
func updateSidecar(s *scenarioT, policy corev1.RestartPolicy) {
	p := s.pod(policy, sidecar("side", runUntilTerm("side", 0)), initContainer("prep", exitWith("prep", 0)), regular("main", runUntilTerm("main", 0)))
	s.apply(p)
	before := s.awaitReady()
	s.awaitLine("main", 1)
	s.apply(withImage(p, imageTwo, "side"))
	after := s.await("updated", func(p *corev1.Pod) bool {
		return restarts(p, "side") == 1 && isReady(p) && statusOf(p, "side").Image == imageTwo
	})
	s.awaitLine("side", 2)
	s.requireOrder("prep", "main")
	require.Equal(s, statusOf(&before, "main"), statusOf(&after, "main"))
	for line, times := range map[string]int{"side": 2, "side-term": 1, "prep": 1, "main": 1, "main-term": 0} {
		require.Equal(s, times, s.count(line), line)
	}
}

// updateSidecarDuringInit: a sidecar that is updated during initialization must pass its startup probe before later containers
// start (INV-8).
func updateSidecarDuringInit(s *scenarioT) {
	p := s.pod(corev1.RestartPolicyAlways, sidecar("side", runUntilTerm("side", 0), startupProbe("up", 1000)), regular("main", runUntilTerm("main", 0)))
	s.apply(p)
	s.awaitOutputLines("side")
	s.apply(withImage(p, imageTwo, "side"))
	s.awaitOutputLines("side", "side-term", "side")
	s.consistently(quietPeriod, "main waits", func() bool { return s.count("main") == 0 })
	s.touch("up")
	after := s.awaitReady()
	s.awaitOutputLines("side", "side-term", "side", "main")
	require.EqualValues(s, 1, restarts(&after, "side"))
}

// updateAndRevert: reverting to the previous image is an ordinary in-place update.
func updateAndRevert(s *scenarioT) {
	p := s.pod(corev1.RestartPolicyAlways, regular("main", runUntilTerm("main", 0)))
	s.apply(p)
	before := s.awaitReady()
	for i, ref := range []string{imageTwo, imageOne, imageTwo} {
		s.awaitLine("main", i+1)
		s.apply(withImage(p, ref, "main"))
		s.await(fmt.Sprint("update ", i), func(p *corev1.Pod) bool {
			return int(restarts(p, "main")) == i+1 && isReady(p) && statusOf(p, "main").Image == ref
		})
	}
	after := s.awaitReady()
	require.Equal(s, before.Status.PodIP, after.Status.PodIP)
}

// updateToMissingImage: while the new image cannot be pulled, the container keeps the old one, also across restarts.
func updateToMissingImage(s *scenarioT) {
	p := s.pod(corev1.RestartPolicyAlways, regular("main", runUntilFile("main", "go", 1)))
	s.apply(p)
	s.awaitLine("main", 1)
	s.apply(withImage(p, imageMissing, "main"))
	s.awaitEvent("Back-off pulling image")
	s.touch("go")
	s.await("restarted with the old image", func(p *corev1.Pod) bool { return restarts(p, "main") >= 1 && statusOf(p, "main").Image == imageOne })
	s.awaitLine("main", 2)
}
