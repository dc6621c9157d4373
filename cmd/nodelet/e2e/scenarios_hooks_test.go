package e2e

import (
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// hookScenarios cover postStart and preStop hooks and their ordering.
func hookScenarios() []scenario {
	return slices.Concat(
		forEachPolicy("postStart fails", postStartFails),
		forEachPolicy("preStop after failed liveness", func(s *scenarioT, policy corev1.RestartPolicy) {
			preStopAfterFailedProbe(s, policy, livenessProbe("ok", 1))
		}),
		forEachPolicy("preStop after failed startup", func(s *scenarioT, policy corev1.RestartPolicy) {
			preStopAfterFailedProbe(s, policy, startupProbe("ok", 1))
		}),
		[]scenario{
			{"postStart order", postStartOrder},
			{"postStart of a sidecar", postStartSidecar},
			{"preStop hangs", preStopHangs},
			{"preStop continues after the signal", preStopContinues},
			{"concurrent preStop hooks", preStopTogether},
			{"preStop fails", preStopFails},
			{"no preStop for a completed container", preStopOfJob},
		},
	)
}

// postStartOrder: the next container starts only after the hook has finished.
func postStartOrder(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyAlways,
		regular("one", runUntilTerm("one", 0), postStart("echo one-post >> LOG; sleep 1; echo one-posted >> LOG")),
		regular("two", runUntilTerm("two", 0), postStart("echo two-post >> LOG; sleep 0.5; echo two-posted >> LOG")),
		regular("three", runUntilTerm("three", 0))))
	p := s.awaitReady()
	s.eventually("all containers have started", func() bool { return len(s.podOutput()) == 7 })
	s.requireOrder("one-post", "one-posted")
	s.requireOrder("one-posted", "two")
	s.requireOrder("one-posted", "two-post")
	s.requireOrder("two-posted", "three")
	for _, name := range []string{"one", "two", "three"} {
		require.EqualValues(s, 0, restarts(&p, name))
	}
}

// postStartSidecar: a sidecar counts as started only after its hook has finished.
func postStartSidecar(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("side", runUntilTerm("side", 0), postStart("while test ! -e LOG-go; do sleep 0.1; done; echo posted >> LOG")),
		initContainer("prep", exitWith("prep", 0)), regular("main", runUntilTerm("main", 0))))
	s.awaitOutputLines("side")
	s.consistently(quietPeriod, "no other container starts", func() bool { return len(s.podOutput()) == 1 })
	s.touch("go")
	s.awaitReady()
	s.awaitOutputLines("side", "posted", "prep", "main")
}

// postStartFails: the container is killed, and restarted according to the restart policy.
func postStartFails(s *scenarioT, policy corev1.RestartPolicy) {
	s.apply(s.pod(policy, regular("main", runUntilTerm("main", 1), postStart("while test ! -e LOG-armed; do sleep 0.1; done; test -e LOG-ok"))))
	s.awaitLine("main", 1)
	s.touch("armed") // the trap is set
	s.awaitLine("main-term", 1)
	s.awaitEvent("FailedPostStartHook PostStart hook failed: ")
	s.touch("ok")
	if policy == corev1.RestartPolicyNever {
		p := s.awaitPhase(corev1.PodFailed)
		require.EqualValues(s, 1, terminatedState(&p, "main").ExitCode)
		require.Equal(s, []string{"main", "main-term"}, s.podOutput())
		return
	}
	p := s.awaitReady()
	require.GreaterOrEqual(s, restarts(&p, "main"), int32(1))
}

// preStopAfterFailedProbe: the hook runs when a container is killed for a failed probe.
func preStopAfterFailedProbe(s *scenarioT, policy corev1.RestartPolicy, probe containerOption) {
	s.apply(s.pod(policy, regular("main", runUntilTerm("main", 1), probe, preStop("echo main-pre >> LOG; touch LOG-ok"))))
	if policy == corev1.RestartPolicyNever {
		s.awaitPhase(corev1.PodFailed)
		s.awaitOutputLines("main", "main-pre", "main-term")
		return
	}
	p := s.await("ready after one restart", func(p *corev1.Pod) bool { return restarts(p, "main") == 1 && isReady(p) })
	s.awaitOutputLines("main", "main-pre", "main-term", "main")
	s.awaitEvent("Unhealthy ")
	require.EqualValues(s, 1, statusOf(&p, "main").LastTerminationState.Terminated.ExitCode)
}

// preStopHangs: the hook outlasts the grace period, and the container still gets SIGTERM.
func preStopHangs(s *scenarioT) {
	// The grace period runs from the deletion. A busy agent can need several seconds of it to start the hook.
	const graceSeconds = 15
	s.apply(s.pod(corev1.RestartPolicyAlways, grace(graceSeconds),
		regular("main", runUntilTerm("main", 0), preStop("echo main-pre >> LOG; sleep 1000"))))
	s.awaitReady()
	s.awaitLine("main", 1)
	began := time.Now()
	s.remove()
	s.awaitGone()
	require.GreaterOrEqual(s, time.Since(began), graceSeconds*time.Second)
	require.Equal(s, []string{"main", "main-pre", "main-term"}, s.podOutput())
	s.awaitEvent("FailedPreStopHook PreStop hook did not finish within the grace period")
}

// preStopContinues: a sidecar's hook that exceeds the grace period still runs after SIGTERM, as Kubernetes' lifecycle tests expect.
func preStopContinues(s *scenarioT) {
	const ignoresTerm = "trap 'touch LOG-term' TERM; echo side >> LOG; while true; do sleep 0.1; done"
	hook := preStop("while test ! -e LOG-term; do sleep 0.1; done; sleep 0.3; echo side-pre-after-term >> LOG; sleep 1000")
	s.apply(s.pod(corev1.RestartPolicyAlways, grace(15), sidecar("side", ignoresTerm, hook), regular("main", runUntilTerm("main", 0))))
	s.awaitReady()
	s.awaitLine("side", 1)
	s.remove()
	s.awaitGone()
	require.Equal(s, 1, s.count("side-pre-after-term"))
}

// preStopTogether: all hooks start concurrently, including the sidecar's, but the sidecar gets SIGTERM last.
func preStopTogether(s *scenarioT) {
	hook := func(name string) containerOption {
		return preStop("echo " + name + "-pre >> LOG; touch LOG-" + name +
			"; while test ! -e LOG-side || test ! -e LOG-one || test ! -e LOG-two; do sleep 0.1; done; echo " + name + "-done >> LOG")
	}
	s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("side", runUntilTerm("side", 0), hook("side")), regular("one", runUntilTerm("one", 0), hook("one")),
		regular("two", runUntilTerm("two", 0), hook("two"))))
	s.awaitReady()
	s.eventually("all containers have started", func() bool { return len(s.podOutput()) == 3 })
	s.remove()
	s.awaitGone()
	lines := s.podOutput()[3:]
	require.Len(s, lines, 9)
	require.ElementsMatch(s, []string{"side-pre", "one-pre", "two-pre"}, lines[:3])
	require.Equal(s, "side-term", lines[8])
	s.requireOrder("one-done", "one-term")
	s.requireOrder("two-done", "two-term")
}

// preStopFails: an event reports the failure, and the container is still stopped.
func preStopFails(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyAlways, regular("main", runUntilTerm("main", 0), preStop("echo main-pre >> LOG; exit 7"))))
	s.awaitReady()
	s.awaitLine("main", 1)
	s.remove()
	s.awaitGone()
	s.awaitOutputLines("main", "main-pre", "main-term")
	s.awaitEvent("FailedPreStopHook ")
}

// preStopOfJob: the hook does not run for a container that has already exited.
func preStopOfJob(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyNever, sidecar("side", runUntilTerm("side", 0), preStop("echo side-pre >> LOG")),
		regular("main", runUntilFile("main", "go", 0), preStop("echo main-pre >> LOG"))))
	s.eventually("both containers have started", func() bool { return len(s.podOutput()) == 2 })
	s.touch("go")
	s.awaitPhase(corev1.PodSucceeded)
	s.eventually("all containers have exited", func() bool { return len(s.podOutput()) >= 5 })
	require.Equal(s, []string{"main-end", "side-pre", "side-term"}, s.podOutput()[2:])
}
