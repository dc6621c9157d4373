package e2e

import (
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// agentRestartScenarios kill and restart the agent at different points of a pod's lifecycle.
func agentRestartScenarios() []disruptedScenario {
	return []disruptedScenario{
		{"while initializing", func(s *scenarioT) func() {
			s.apply(s.pod(corev1.RestartPolicyAlways, initContainer("first", exitWith("first", 0)), initContainer("prep", runUntilFile("prep", "go", 0)), regular("main", runUntilTerm("main", 0))))
			s.awaitOutputLines("first", "prep")
			return func() {
				s.touch("go")
				p := s.awaitReady()
				s.awaitOutputLines("first", "prep", "prep-end", "main")
				require.EqualValues(s, 0, restarts(&p, "prep"))
			}
		}},
		{"during a sidecar startup probe", func(s *scenarioT) func() {
			s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("side", runUntilTerm("side", 0), startupProbe("up", 1000)), regular("main", runUntilTerm("main", 0))))
			s.awaitOutputLines("side")
			return func() {
				s.consistently(quietPeriod, "main does not start", func() bool { return len(s.podOutput()) == 1 })
				s.touch("up")
				s.awaitReady()
				s.awaitOutputLines("side", "main")
			}
		}},
		{"while terminating", func(s *scenarioT) func() {
			s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("side", runUntilTerm("side", 0)),
				regular("main", "trap 'echo main-term >> LOG; sleep 4; echo main-end >> LOG; exit 0' TERM; echo main >> LOG; sleep 100000 & wait")))
			s.awaitReady()
			s.awaitOutputLines("side", "main")
			s.remove()
			s.awaitOutputLines("side", "main", "main-term")
			return func() {
				s.awaitGone()
				require.Equal(s, []string{"side", "main", "main-term", "main-end", "side-term"}, s.podOutput())
			}
		}},
		{"while waiting for launch priority", launchOrderAcrossRestart},
		{"while terminating with injected containers", stopOrderAcrossRestart},
		{"during the active deadline", deadlineAcrossRestart},
		{"after an init container was removed", func(s *scenarioT) func() { return removedInit(s, corev1.RestartPolicyAlways) }},
		{"after an init container of a job was removed", func(s *scenarioT) func() { return removedInit(s, corev1.RestartPolicyNever) }},
		{"after a job", func(s *scenarioT) func() {
			s.apply(s.pod(corev1.RestartPolicyNever, initContainer("prep", exitWith("prep", 0)), sidecar("side", runUntilTerm("side", 0)), regular("main", exitWith("main", 6))))
			before := s.awaitPhase(corev1.PodFailed)
			s.awaitLine("side-term", 1)
			lines := s.podOutput()
			return func() {
				s.consistently(quietPeriod, "the pod stays Failed", func() bool {
					p, exists := s.current()
					return exists && p.Status.Phase == corev1.PodFailed && p.UID == before.UID
				})
				require.Equal(s, lines, s.podOutput(), "INV-7: no container runs again")
				p, _ := s.current()
				require.Equal(s, terminatedState(&before, "main"), terminatedState(&p, "main"))
			}
		}},
		{"in a crash loop", func(s *scenarioT) func() {
			s.apply(s.pod(corev1.RestartPolicyAlways, regular("main", "echo main >> LOG; exit 3")))
			before := s.await("main restarts twice", func(p *corev1.Pod) bool { return restarts(p, "main") >= 2 })
			return func() {
				s.consistently(quietPeriod, "INV-11: the restart count never decreases", func() bool { p, _ := s.current(); return restarts(&p, "main") >= restarts(&before, "main") })
				s.await("main restarts again", func(p *corev1.Pod) bool { return restarts(p, "main") > restarts(&before, "main") })
				s.eventually("INV-11: the restart count matches the runs", func() bool { p, _ := s.current(); return int(restarts(&p, "main"))+1 == s.count("main") })
			}
		}},
	}
}

// deadlineAcrossRestart: the active deadline counts from the stored start time (INV-28).
func deadlineAcrossRestart(s *scenarioT) func() {
	seconds := max(s.deadline, 10)
	s.apply(s.pod(corev1.RestartPolicyAlways, deadline(seconds), regular("main", runUntilTerm("main", 0))))
	before := s.awaitReady()
	s.awaitOutputLines("main")
	s.eventually("half of the deadline has passed", func() bool { return time.Since(before.Status.StartTime.Time) > time.Duration(seconds/2)*time.Second })
	return func() {
		resetDeadline := time.Since(before.Status.StartTime.Time) + time.Duration(seconds)*time.Second
		p := s.awaitPhase(corev1.PodFailed)
		require.True(s, before.Status.StartTime.Equal(p.Status.StartTime))
		require.Equal(s, "DeadlineExceeded", p.Status.Reason)
		lived := terminatedState(&p, "main").FinishedAt.Sub(p.Status.StartTime.Time)
		require.GreaterOrEqual(s, lived, time.Duration(seconds-1)*time.Second, "times are in whole seconds")
		require.Less(s, lived, resetDeadline, "the agent restart must not reset the deadline")
		require.Equal(s, []string{"main", "main-term"}, s.podOutput())
	}
}

// removedInit: a completed init container keeps its status and does not run again after it is removed from the runtime
// (INV-7, INV-12).
func removedInit(s *scenarioT, policy corev1.RestartPolicy) func() {
	s.apply(s.pod(policy, initContainer("prep", "echo prep >> LOG; exit 0"), initContainer("again", failOnce("again")), regular("main", runUntilTerm("main", 0))))
	var before corev1.Pod
	if policy == corev1.RestartPolicyNever {
		before = s.awaitPhase(corev1.PodFailed)
	} else {
		before = s.awaitReady()
		s.awaitLine("main", 1)
	}
	lines := s.podOutput()
	for _, name := range []string{"prep", "again"} {
		_, err := s.cri.RemoveContainer(s.ctx, &runtimeapi.RemoveContainerRequest{ContainerId: containerID(&before, name)})
		require.NoError(s, err)
	}
	return func() {
		s.consistently(quietPeriod, "phase and readiness are unchanged", func() bool {
			p, exists := s.current()
			return exists && p.Status.Phase == before.Status.Phase && isReady(&p) == isReady(&before)
		})
		p, _ := s.current()
		require.Equal(s, "Completed", terminatedState(&p, "prep").Reason)
		require.Equal(s, terminatedState(&before, "prep"), terminatedState(&p, "prep"))
		require.Equal(s, terminatedState(&before, "again").ExitCode, terminatedState(&p, "again").ExitCode)
		require.Equal(s, restarts(&before, "again"), restarts(&p, "again"))
		require.Equal(s, lines, s.podOutput())
	}
}

// rebootScenarios also kill all containers. Running pods start over in a new sandbox, and terminal pods stay terminal.
func rebootScenarios() []disruptedScenario {
	return []disruptedScenario{
		{"running service", func(s *scenarioT) func() {
			s.apply(s.pod(corev1.RestartPolicyAlways, initContainer("prep", exitWith("prep", 0)), sidecar("side", runUntilTerm("side", 0), startupProbe("up", 1000)),
				initContainer("then", exitWith("then", 0)), regular("main", runUntilTerm("main", 0))))
			s.touch("up")
			before := s.awaitReady()
			s.awaitOutputLines("prep", "side", "then", "main")
			return func() {
				after := s.await("restarted", func(p *corev1.Pod) bool { return isReady(p) && containerID(p, "main") != containerID(&before, "main") })
				s.awaitOutputLines("prep", "side", "then", "main", "prep", "side", "then", "main")
				require.Equal(s, before.UID, after.UID)
				require.EqualValues(s, 1, restarts(&after, "main"))
				require.True(s, before.Status.StartTime.Equal(after.Status.StartTime))
			}
		}},
		{"completed job", func(s *scenarioT) func() {
			s.apply(s.pod(corev1.RestartPolicyNever, initContainer("prep", exitWith("prep", 0)), regular("main", exitWith("main", 0))))
			before := s.awaitPhase(corev1.PodSucceeded)
			return func() {
				s.consistently(quietPeriod, "INV-7: the pod stays Succeeded", func() bool {
					p, exists := s.current()
					return exists && p.Status.Phase == corev1.PodSucceeded && p.UID == before.UID
				})
				require.Equal(s, []string{"prep", "main"}, s.podOutput())
			}
		}},
		{"running job", func(s *scenarioT) func() {
			s.apply(s.pod(corev1.RestartPolicyNever, initContainer("prep", exitWith("prep", 0)), regular("main", runUntilTerm("main", 0))))
			s.awaitReady()
			s.awaitOutputLines("prep", "main")
			return func() {
				s.awaitPhase(corev1.PodFailed)
				require.Equal(s, []string{"prep", "main"}, s.podOutput())
			}
		}},
		{"partly completed job", func(s *scenarioT) func() {
			s.apply(s.pod(corev1.RestartPolicyOnFailure, regular("done", exitWith("done", 0)), regular("main", runUntilFile("main", "go", 0))))
			s.await("one container has completed", func(p *corev1.Pod) bool {
				return statusOf(p, "done").State.Terminated != nil && statusOf(p, "main").State.Running != nil
			})
			s.eventually("the other runs", func() bool { return s.count("main") == 1 })
			return func() {
				s.awaitLine("main", 2)
				s.touch("go")
				s.awaitPhase(corev1.PodSucceeded)
				require.Equal(s, 1, s.count("done"))
			}
		}},
	}
}
