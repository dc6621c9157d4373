package e2e

import (
	"fmt"
	"slices"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// sidecarScenarios cover the restart and termination of native sidecars.
func sidecarScenarios() []scenario {
	list := slices.Concat(
		forEachPolicy("sidecar keeps exiting with 0", func(s *scenarioT, policy corev1.RestartPolicy) { sidecarLoop(s, policy, 0) }),
		forEachPolicy("sidecar keeps exiting with 1", func(s *scenarioT, policy corev1.RestartPolicy) { sidecarLoop(s, policy, 1) }),
	)
	for _, exits := range []struct {
		main, side int
		phase      corev1.PodPhase
	}{{0, 3, corev1.PodSucceeded}, {1, 0, corev1.PodFailed}} {
		list = append(list, scenario{fmt.Sprintf("job exits with %d and its sidecars with %d", exits.main, exits.side), func(s *scenarioT) {
			jobWithSidecars(s, exits.main, exits.side, exits.phase)
		}})
	}
	return append(list,
		scenario{"sidecars stop in reverse order", reverseStopOrder},
		scenario{"sidecar exceeds the grace period", sidecarExceedsGracePeriod},
		scenario{"regular container exceeds the grace period", regularExceedsGracePeriod},
		scenario{"regular container exits in time", regularExitsInGracePeriod},
	)
}

// sidecarLoop: a sidecar restarts under every policy, without affecting other containers or job completion (INV-8).
func sidecarLoop(s *scenarioT, policy corev1.RestartPolicy, code int) {
	s.apply(s.pod(policy, sidecar("side", fmt.Sprintf("echo side >> LOG; sleep 0.7; exit %d", code)), regular("main", runUntilFile("main", "go", 0))))
	before := s.await("main runs", func(p *corev1.Pod) bool { return statusOf(p, "main").State.Running != nil })
	p := s.await("the sidecar restarts twice", func(p *corev1.Pod) bool { return restarts(p, "side") >= 2 })
	require.Equal(s, corev1.PodRunning, p.Status.Phase)
	require.EqualValues(s, code, statusOf(&p, "side").LastTerminationState.Terminated.ExitCode)
	require.Equal(s, containerID(&before, "main"), containerID(&p, "main"))
	s.touch("go")
	if policy == corev1.RestartPolicyAlways {
		s.awaitLine("main", 2)
		return
	}
	p = s.awaitPhase(corev1.PodSucceeded)
	require.Equal(s, 1, s.count("main"))
	n := s.count("side")
	s.consistently(quietPeriod, "the sidecar is not restarted", func() bool { return s.count("side") == n })
}

// jobWithSidecars: sidecars stop after the job in reverse order, and their exit codes do not affect the phase (INV-9).
func jobWithSidecars(s *scenarioT, main, side int, phase corev1.PodPhase) {
	s.apply(s.pod(corev1.RestartPolicyNever, sidecar("one", runUntilTerm("one", side)), sidecar("two", runUntilTerm("two", side)), regular("main", runUntilFile("main", "go", main))))
	s.eventually("all containers have started", func() bool { return len(s.podOutput()) == 3 })
	s.touch("go")
	s.awaitPhase(phase)
	p := s.await("all containers have exited", func(p *corev1.Pod) bool { return statusOf(p, "one").State.Terminated != nil })
	require.Equal(s, []string{"main-end", "two-term", "one-term"}, s.podOutput()[3:])
	require.EqualValues(s, main, terminatedState(&p, "main").ExitCode)
	for _, name := range []string{"one", "two"} {
		require.EqualValues(s, side, terminatedState(&p, name).ExitCode)
	}
	require.False(s, isReady(&p))
}

// reverseStopOrder: regular containers stop first, then sidecars in reverse order.
func reverseStopOrder(s *scenarioT) {
	slow := func(name string) string {
		return "trap 'sleep 0.3; echo " + name + "-term >> LOG; exit 0' TERM; echo " + name + " >> LOG; sleep 100000 & wait"
	}
	s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("one", runUntilTerm("one", 0)), sidecar("two", slow("two")), sidecar("three", runUntilTerm("three", 0)),
		regular("main", slow("main")), regular("other", runUntilTerm("other", 0))))
	s.awaitReady()
	s.eventually("all containers have started", func() bool { return len(s.podOutput()) == 5 })
	s.remove()
	s.awaitGone()
	require.Equal(s, []string{"three-term", "two-term", "one-term"}, s.podOutput()[7:])
	require.ElementsMatch(s, []string{"main-term", "other-term"}, s.podOutput()[5:7])
}

// sidecarExceedsGracePeriod: a sidecar that needs SIGKILL does not fail the job.
func sidecarExceedsGracePeriod(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyNever, grace(3), sidecar("one", runUntilTerm("one", 0)), sidecar("side", ignoreTerm("side")), regular("main", runUntilFile("main", "go", 0))))
	s.eventually("all containers have started", func() bool { return len(s.podOutput()) == 3 })
	s.touch("go")
	s.awaitPhase(corev1.PodSucceeded)
	p := s.await("all containers have exited", func(p *corev1.Pod) bool {
		return statusOf(p, "side").State.Terminated != nil && statusOf(p, "one").State.Terminated != nil
	})
	require.EqualValues(s, 137, terminatedState(&p, "side").ExitCode)
	require.EqualValues(s, 0, terminatedState(&p, "one").ExitCode, "the other sidecar still gets SIGTERM")
}

// regularExceedsGracePeriod: a regular container that needs SIGKILL fails the pod.
func regularExceedsGracePeriod(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyNever, grace(2), regular("main", ignoreTerm("main"))))
	p := s.awaitReady()
	s.awaitLine("main", 1)
	s.remove()
	s.awaitGone()
	require.Equal(s, corev1.PodFailed, s.lastPhase(&p))
}

// regularExitsInGracePeriod: the pod succeeds if its regular container exits with 0 within the grace period.
func regularExitsInGracePeriod(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyNever, sidecar("side", runUntilTerm("side", 4)), regular("main", runUntilTerm("main", 0))))
	p := s.awaitReady()
	s.awaitLine("main", 1)
	s.awaitLine("side", 1)
	s.remove()
	s.awaitGone()
	require.Equal(s, corev1.PodSucceeded, s.lastPhase(&p))
}

// lastPhase returns the pod's last observed phase.
func (s *scenarioT) lastPhase(p *corev1.Pod) corev1.PodPhase {
	phases := s.seenPhases(p.UID)
	return phases[len(phases)-1]
}
