package e2e

import (
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// terminationScenarios cover OOM kills, active deadlines and job completion.
func terminationScenarios() []scenario {
	return []scenario{
		{"out of memory", func(s *scenarioT) {
			s.apply(s.pod(corev1.RestartPolicyNever, regular("main", "", withCommand(s.oom...), memory("48Mi"))))
			s.requireOOMKilled("main")
		}},
		{"init out of memory", func(s *scenarioT) {
			s.apply(s.pod(corev1.RestartPolicyNever, initContainer("prep", "", withCommand(s.oom...), memory("48Mi")), regular("main", runUntilTerm("main", 0))))
			s.requireOOMKilled("prep")
			require.Empty(s, s.podOutput())
		}},
		{"repeatedly out of memory", func(s *scenarioT) {
			s.apply(s.pod(corev1.RestartPolicyAlways, regular("main", "", withCommand(s.oom...), memory("48Mi"))))
			p := s.await("started again", func(p *corev1.Pod) bool {
				return restarts(p, "main") >= 1 && statusOf(p, "main").LastTerminationState.Terminated != nil
			})
			require.Equal(s, "OOMKilled", statusOf(&p, "main").LastTerminationState.Terminated.Reason)
		}},
		{"deadline", func(s *scenarioT) {
			// The deadline is added once the containers run: on a loaded machine it could expire before they start.
			side, main := sidecar("side", runUntilTerm("side", 0)), regular("main", runUntilTerm("main", 0))
			s.apply(s.pod(corev1.RestartPolicyAlways, side, main))
			s.eventually("both run", func() bool { return len(s.podOutput()) == 2 })
			s.apply(s.pod(corev1.RestartPolicyAlways, deadline(s.deadline), side, main))
			p := s.awaitPhase(corev1.PodFailed)
			require.Equal(s, "DeadlineExceeded", p.Status.Reason)
			require.GreaterOrEqual(s, time.Since(p.Status.StartTime.Time), time.Duration(s.deadline)*time.Second)
			s.eventually("all containers have exited", func() bool { return len(s.podOutput()) == 4 })
			require.Equal(s, []string{"main-term", "side-term"}, s.podOutput()[2:])
		}},
		{"deadline while initializing", func(s *scenarioT) {
			prep, main := initContainer("prep", runUntilTerm("prep", 1)), regular("main", runUntilTerm("main", 0))
			s.apply(s.pod(corev1.RestartPolicyAlways, prep, main))
			s.awaitOutputLines("prep")
			s.apply(s.pod(corev1.RestartPolicyAlways, deadline(s.deadline), prep, main))
			p := s.awaitPhase(corev1.PodFailed)
			require.Equal(s, "DeadlineExceeded", p.Status.Reason)
			s.awaitOutputLines("prep", "prep-term")
		}},
		{"a job fails", func(s *scenarioT) {
			s.apply(s.pod(corev1.RestartPolicyNever, regular("good", exitWith("good", 0)), regular("bad", "sleep 0.5; "+exitWith("bad", 5))))
			p := s.awaitPhase(corev1.PodFailed)
			require.EqualValues(s, 5, terminatedState(&p, "bad").ExitCode)
			require.Equal(s, "Error", terminatedState(&p, "bad").Reason)
			require.Equal(s, "Completed", terminatedState(&p, "good").Reason)
			s.consistently(quietPeriod, "nothing runs again", func() bool { return len(s.podOutput()) == 2 })
		}},
		{"a job is run until it succeeds", func(s *scenarioT) {
			s.apply(s.pod(corev1.RestartPolicyOnFailure, regular("main", failOnce("main")), regular("good", exitWith("good", 0))))
			p := s.awaitPhase(corev1.PodSucceeded)
			require.EqualValues(s, 1, restarts(&p, "main"))
			require.EqualValues(s, 0, restarts(&p, "good"))
			require.Equal(s, 1, s.count("good"))
		}},
	}
}

func (s *scenarioT) requireOOMKilled(name string) {
	p := s.awaitPhase(corev1.PodFailed)
	require.Equal(s, "OOMKilled", terminatedState(&p, name).Reason)
	require.EqualValues(s, 137, terminatedState(&p, name).ExitCode)
	require.EqualValues(s, 0, restarts(&p, name))
}

// restartAllScenarios cover the RestartAllContainers rule, which keeps the sandbox.
func restartAllScenarios() []scenario {
	return []scenario{
		{"restart all twice", restartAllTwice},
		{"restart all from an init container", func(s *scenarioT) {
			restartAllOnce(s, s.pod(corev1.RestartPolicyNever, initContainer("source", "echo source >> LOG; if test -e LOG-source; then exit 0; fi; touch LOG-source; exit 42", restartsAll(42)),
				sidecar("side", runUntilTerm("side", 0)), regular("main", runUntilFile("main", "go", 0))))
			require.Equal(s, []string{"source", "source"}, s.podOutput()[:2])
		}},
		{"restart all from a sidecar", func(s *scenarioT) {
			restartAllOnce(s, s.pod(corev1.RestartPolicyNever, initContainer("prep", exitWith("prep", 0)),
				sidecar("source", "trap 'exit 0' TERM; echo source >> LOG; if test ! -e LOG-source; then sleep 1; touch LOG-source; exit 42; fi; sleep 100000 & wait", restartsAll(42)),
				regular("main", runUntilFile("main", "go", 0))))
			require.Equal(s, 2, s.count("prep"))
		}},
	}
}

// restartAllTwice triggers the rule twice in a pod with restartPolicy Never, an init container and a sidecar.
func restartAllTwice(s *scenarioT) {
	source := "echo source >> LOG; while test ! -e LOG-main; do sleep 0.1; done; rm LOG-main; if test -e LOG-second; then exit 0; fi; if test -e LOG-first; then touch LOG-second; exit 42; fi; touch LOG-first; exit 42"
	main := "echo main >> LOG; touch LOG-main; while test ! -e LOG-go; do sleep 0.1; done"
	s.apply(s.pod(corev1.RestartPolicyNever, initContainer("prep", exitWith("prep", 0)), sidecar("side", runUntilTerm("side", 3)),
		regular("source", source, restartsAll(42)), regular("main", main)))
	p := s.await("all ran three times", func(p *corev1.Pod) bool { return restarts(p, "main") == 2 && statusOf(p, "main").State.Running != nil })
	ip := p.Status.PodIP
	s.eventually("all ran three times", func() bool { return s.count("source") == 3 && s.count("main") == 3 })
	require.NotContains(s, s.seenPhases(p.UID), corev1.PodFailed)
	require.NotContains(s, s.seenPhases(p.UID), corev1.PodSucceeded)
	s.touch("go")
	p = s.awaitPhase(corev1.PodSucceeded)
	require.Equal(s, ip, p.Status.PodIP)
	for _, name := range []string{"prep", "side", "source", "main"} {
		require.EqualValues(s, 2, restarts(&p, name), name)
		require.Equal(s, 3, s.count(name), name)
	}
}

// restartAllOnce checks that the pod restarts all containers once and then succeeds.
func restartAllOnce(s *scenarioT, p *corev1.Pod) {
	s.apply(p)
	ready := s.await("all ran twice", func(p *corev1.Pod) bool { return isReady(p) && restarts(p, "source") == 1 })
	s.touch("go")
	done := s.awaitPhase(corev1.PodSucceeded)
	require.NotContains(s, s.seenPhases(done.UID), corev1.PodFailed)
	require.EqualValues(s, 1, restarts(&done, "source"))
	require.Equal(s, ready.UID, done.UID)
}
