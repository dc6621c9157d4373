package e2e

import (
	"slices"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// initScenarios cover init containers and sidecar startup.
func initScenarios() []scenario {
	return slices.Concat(
		forEachPolicy("init order", initOrder),
		forEachPolicy("init fails once", initFlaky),
		forEachPolicy("init fails before a sidecar", initBeforeSidecar),
		forEachPolicy("init fails after a sidecar", initAfterSidecar),
		[]scenario{
			{"init without an image", func(s *scenarioT) { badImage(s, initContainer("bad", exitWith("bad", 0), image(imageMissing)), "bad") }},
			{"sidecar without an image", func(s *scenarioT) { badImage(s, sidecar("bad", runUntilTerm("bad", 0), image(imageMissing)), "bad") }},
			{"sidecar startup probes block", sidecarStartupProbeBlocks},
			{"regular startup probes do not block", regularStartupProbeDoesNotBlock},
			{"deletion while initializing", deleteWhileInitializing},
		},
	)
}

// initOrder: init containers run to completion one at a time.
func initOrder(s *scenarioT, policy corev1.RestartPolicy) {
	step := func(name string) podOption {
		return initContainer(name, "echo "+name+" >> LOG; sleep 0.3; echo "+name+"-end >> LOG")
	}
	s.apply(s.pod(policy, step("one"), step("two"), step("three"), regular("main", runUntilTerm("main", 0))))
	p := s.awaitReady()
	s.awaitOutputLines("one", "one-end", "two", "two-end", "three", "three-end", "main")
	for i, name := range []string{"one", "two", "three"} {
		require.Equal(s, name, p.Status.InitContainerStatuses[i].Name)
		require.Equal(s, "Completed", terminatedState(&p, name).Reason)
		require.True(s, statusOf(&p, name).Ready)
	}
}

// initFlaky: a failed init container is retried, except with restartPolicy Never, where the pod fails.
func initFlaky(s *scenarioT, policy corev1.RestartPolicy) {
	s.apply(s.pod(policy, initContainer("prep", failOnce("prep")), regular("main", runUntilTerm("main", 0))))
	if policy == corev1.RestartPolicyNever {
		s.requireInitFailure("prep", "prep")
		return
	}
	p := s.awaitReady()
	s.awaitOutputLines("prep", "prep", "main")
	require.EqualValues(s, 1, restarts(&p, "prep"))
	require.EqualValues(s, 1, statusOf(&p, "prep").LastTerminationState.Terminated.ExitCode)
	require.NotContains(s, s.seenPhases(p.UID), corev1.PodFailed)
}

// requireInitFailure waits until the pod has failed in the named init container, and checks the containers' output.
func (s *scenarioT) requireInitFailure(failed string, lines ...string) {
	s.awaitPhase(corev1.PodFailed)
	p := s.await("the init container has terminated", func(p *corev1.Pod) bool { return statusOf(p, failed).State.Terminated != nil })
	require.EqualValues(s, 1, terminatedState(&p, failed).ExitCode)
	require.Equal(s, "PodInitializing", waitingReason(&p, "main"))
	require.False(s, isReady(&p))
	s.consistently(quietPeriod, "the pod stays Failed", func() bool {
		p, exists := s.current()
		return exists && p.Status.Phase == corev1.PodFailed
	})
	require.Equal(s, lines, s.podOutput())
}

// initBeforeSidecar: a sidecar starts only after the preceding init container has succeeded.
func initBeforeSidecar(s *scenarioT, policy corev1.RestartPolicy) {
	s.apply(s.pod(policy, initContainer("prep", failOnce("prep")), sidecar("side", runUntilTerm("side", 0)), regular("main", runUntilTerm("main", 0))))
	if policy == corev1.RestartPolicyNever {
		s.requireInitFailure("prep", "prep")
		p, _ := s.current()
		require.Equal(s, "PodInitializing", waitingReason(&p, "side"))
		return
	}
	s.awaitReady()
	s.eventually("all containers have started", func() bool { return len(s.podOutput()) == 4 })
	require.Equal(s, []string{"prep", "prep"}, s.podOutput()[:2])
	p := s.awaitReady()
	require.EqualValues(s, 0, restarts(&p, "side"))
}

// initAfterSidecar: a sidecar keeps running while a later init container is retried, and is stopped if the pod fails.
func initAfterSidecar(s *scenarioT, policy corev1.RestartPolicy) {
	s.apply(s.pod(policy, sidecar("side", runUntilTerm("side", 0)), initContainer("prep", "sleep 0.5; "+failOnce("prep")), regular("main", runUntilTerm("main", 0))))
	if policy == corev1.RestartPolicyNever {
		s.requireInitFailure("prep", "side", "prep", "side-term")
		p, _ := s.current()
		require.EqualValues(s, 0, terminatedState(&p, "side").ExitCode)
		return
	}
	p := s.awaitReady()
	s.awaitOutputLines("side", "prep", "prep", "main")
	require.EqualValues(s, 0, restarts(&p, "side"))
	require.EqualValues(s, 1, restarts(&p, "prep"))
}

// badImage: the pod reports the failed pull, and starts once the image is corrected.
func badImage(s *scenarioT, bad podOption, name string) {
	p := s.pod(corev1.RestartPolicyNever, initContainer("first", exitWith("first", 0)), bad, regular("main", runUntilTerm("main", 0)))
	s.apply(p)
	waiting := s.await("the pull backs off", func(p *corev1.Pod) bool {
		return waitingReason(p, name) == "ImagePullBackOff"
	})
	require.Equal(s, corev1.PodPending, waiting.Status.Phase)
	require.Equal(s, "PodInitializing", waitingReason(&waiting, "main"))
	require.Contains(s, statusOf(&waiting, name).State.Waiting.Message, imageMissing)
	s.awaitEvent("Failed ")
	s.apply(withImage(p, imageOne, name))
	after := s.awaitReady()
	s.eventually("all containers have started", func() bool { return s.count("bad") == 1 && s.count("main") == 1 })
	wrote := s.podOutput()
	require.Equal(s, "first", wrote[len(wrote)-3])
	require.EqualValues(s, 0, restarts(&after, name))
}

// sidecarStartupProbeBlocks: a sidecar's startup probe blocks all later containers (INV-8).
func sidecarStartupProbeBlocks(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyAlways,
		sidecar("one", runUntilTerm("one", 0), startupProbe("one", 1000)), initContainer("prep", exitWith("prep", 0)),
		sidecar("two", runUntilTerm("two", 0), startupProbe("two", 1000)), regular("main", runUntilTerm("main", 0))))
	s.awaitOutputLines("one")
	s.consistently(quietPeriod, "no other container starts", func() bool { return len(s.podOutput()) == 1 })
	s.touch("one")
	s.awaitOutputLines("one", "prep", "two")
	s.consistently(quietPeriod, "no other container starts", func() bool { return len(s.podOutput()) == 3 })
	p, _ := s.current()
	require.Equal(s, corev1.PodPending, p.Status.Phase)
	require.True(s, *statusOf(&p, "one").Started)
	require.False(s, *statusOf(&p, "two").Started)
	s.touch("two")
	s.awaitReady()
	s.awaitOutputLines("one", "prep", "two", "main")
}

// regularStartupProbeDoesNotBlock: regular containers do not wait for each other's startup probes.
func regularStartupProbeDoesNotBlock(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyAlways, regular("one", runUntilTerm("one", 0), startupProbe("up", 1000)), regular("two", runUntilTerm("two", 0))))
	s.awaitLine("two", 1)
	p := s.await("two is ready", func(p *corev1.Pod) bool { return statusOf(p, "two").Ready })
	require.False(s, statusOf(&p, "one").Ready)
	require.False(s, isReady(&p))
	s.touch("up")
	s.awaitReady()
}

// deleteWhileInitializing: a deleted pod starts no more containers, and its termination does not wait for unstarted ones.
func deleteWhileInitializing(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("side", runUntilTerm("side", 0)), initContainer("prep", runUntilTerm("prep", 1)),
		sidecar("later", runUntilTerm("later", 0)), regular("main", runUntilTerm("main", 0))))
	s.awaitOutputLines("side", "prep")
	s.await("prep runs", func(p *corev1.Pod) bool { return statusOf(p, "prep").State.Running != nil }) // a start in progress would be canceled
	s.remove()
	s.awaitGone()
	require.Equal(s, []string{"side", "prep", "prep-term", "side-term"}, s.podOutput())
}
