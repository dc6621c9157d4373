package e2e

import (
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// orderScenarios cover the OpenKruise variables and annotations that control start and termination order.
func orderScenarios() []scenario {
	return []scenario{
		{"launch by priority", launchByPriority},
		{"launch in order", launchInOrder},
		{"launch after a failed container", launchAfterFailed},
		{"job sidecar exit code ignored onfailure", func(s *scenarioT) { jobSidecar(s, corev1.RestartPolicyOnFailure, true, corev1.PodSucceeded) }},
		{"job sidecar exit code ignored never", func(s *scenarioT) { jobSidecar(s, corev1.RestartPolicyNever, true, corev1.PodSucceeded) }},
		{"job sidecar exit code counts never", func(s *scenarioT) { jobSidecar(s, corev1.RestartPolicyNever, false, corev1.PodFailed) }},
		{"injected containers stop last", injectedContainersStopLast},
		{"image update with a readiness gate", updateWithReadinessGate},
	}
}

func priority(n string) containerOption { return withEnv(pod.LaunchPriorityEnv, n) }

func withEnv(name, value string) containerOption {
	return func(c *corev1.Container) { c.Env = append(c.Env, corev1.EnvVar{Name: name, Value: value}) }
}

func readinessProbe(file string) containerOption {
	return func(c *corev1.Container) { c.ReadinessProbe = fileProbe(file, 1) }
}

func annotation(name, value string) podOption {
	return func(p *corev1.Pod) {
		if p.Annotations == nil {
			p.Annotations = map[string]string{}
		}
		p.Annotations[name] = value
	}
}

// launchByPriority: a container waits until those with a higher priority are ready, and reports that. Restarts do not
// wait.
func launchByPriority(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyAlways,
		regular("last", runUntilFile("last", "crash", 1), priority("-1")),
		regular("main", runUntilTerm("main", 0)),
		regular("first", runUntilTerm("first", 0), priority("10"), readinessProbe("up"))))
	s.awaitOutputLines("first")
	p := s.await("the others wait", func(p *corev1.Pod) bool { return waitingReason(p, "main") == "LaunchPriority" })
	require.Equal(s, "container first has a higher launch priority and is not ready yet", statusOf(&p, "main").State.Waiting.Message)
	s.consistently(quietPeriod, "only the first runs", func() bool { return len(s.podOutput()) == 1 })
	s.touch("up")
	s.awaitReady()
	s.awaitOutputLines("first", "main", "last")

	s.removeFile("up")
	s.await("the first is not ready", func(p *corev1.Pod) bool { return !statusOf(p, "first").Ready })
	s.touch("crash")
	s.awaitLine("last", 2)
}

// launchInOrder: the annotation starts containers in spec order.
func launchInOrder(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyAlways, annotation(pod.LaunchPriorityAnnotation, pod.LaunchOrdered),
		regular("one", "sleep 0.5; "+runUntilTerm("one", 0), startupProbe("up", 1000)), regular("two", runUntilTerm("two", 0)), regular("three", runUntilTerm("three", 0))))
	s.awaitOutputLines("one")
	s.touch("up")
	s.awaitReady()
	s.eventually("all run", func() bool { return len(s.podOutput()) == 3 })
	s.requireOrder("one", "two")
}

// launchAfterFailed: the pod fails if a container waits for one that has failed permanently.
func launchAfterFailed(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyNever, annotation(pod.LaunchPriorityAnnotation, pod.LaunchOrdered),
		regular("job", exitWith("job", 0)), regular("one", exitWith("one", 3), startupProbe("up", 1000)), regular("two", exitWith("two", 0))))
	p := s.awaitPhase(corev1.PodFailed)
	require.Equal(s, []string{"job", "one"}, s.podOutput())
	require.EqualValues(s, 3, terminatedState(&p, "one").ExitCode)
	require.Nil(s, statusOf(&p, "two").State.Terminated, "it never ran")
}

func asJobSidecar(ignoreExitCode bool) containerOption {
	return func(c *corev1.Container) {
		withEnv(pod.JobSidecarEnv, pod.EnvTrue)(c)
		if ignoreExitCode {
			withEnv(pod.JobIgnoreExitCodeEnv, pod.EnvTrue)(c)
		}
	}
}

// jobSidecar: once the main containers complete, a job sidecar is stopped with its preStop hook and not restarted. Its
// exit code affects the phase unless ignoreExitCode is set.
func jobSidecar(s *scenarioT, policy corev1.RestartPolicy, ignoreExitCode bool, phase corev1.PodPhase) {
	s.apply(s.pod(policy, sidecar("seed", runUntilTerm("seed", 0)),
		regular("log", runUntilTerm("log", 7), asJobSidecar(ignoreExitCode), preStop("echo log-pre >> LOG")), regular("main", runUntilFile("main", "go", 0))))
	s.eventually("all run", func() bool { return len(s.podOutput()) == 3 })
	s.touch("go")
	p := s.awaitPhase(phase)
	require.Equal(s, []string{"main-end", "log-pre", "log-term", "seed-term"}, s.podOutput()[3:])
	require.EqualValues(s, 7, terminatedState(&p, "log").ExitCode)
	require.Equal(s, ignoreExitCode, conditionOf(&p, status.SidecarTerminated) == corev1.ConditionTrue)
	s.awaitEvent("JobDone The main containers have completed; stopping the sidecars: log")
	s.consistently(quietPeriod, "no container restarts", func() bool { return len(s.podOutput()) == 7 })
}

func injected() containerOption { return withEnv(pod.InjectedEnv, pod.EnvTrue) }

// slowExit is like runUntilTerm, but takes 0.3 s to exit.
func slowExit(name string) string {
	return "trap 'sleep 0.3; echo " + name + "-term >> LOG; exit 0' TERM; echo " + name + " >> LOG; sleep 100000 & wait"
}

// injectedContainersStopLast: the pod's own containers stop first, then injected ones in reverse order, then native sidecars.
func injectedContainersStopLast(s *scenarioT) {
	s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("seed", runUntilTerm("seed", 0)), regular("mesh", runUntilTerm("mesh", 0), injected()),
		regular("main", slowExit("main")), regular("log", slowExit("log"), injected()), regular("other", runUntilTerm("other", 0))))
	s.awaitReady()
	s.eventually("all containers have started", func() bool { return len(s.podOutput()) == 5 })
	s.remove()
	s.awaitGone()
	require.ElementsMatch(s, []string{"main-term", "other-term"}, s.podOutput()[5:7])
	require.Equal(s, []string{"log-term", "mesh-term", "seed-term"}, s.podOutput()[7:])
}

// updateWithReadinessGate: with the in-place update readiness gate, the pod becomes unready one grace period before the
// image update, and stays so until the new container is ready.
func updateWithReadinessGate(s *scenarioT) {
	gate := func(p *corev1.Pod) {
		p.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: pod.InPlaceGate}}
	}
	p := s.pod(corev1.RestartPolicyAlways, gate, annotation(pod.InPlaceGraceAnnotation, "3"), regular("main", runUntilTerm("main", 0), readinessProbe("up")))
	s.apply(p)
	s.touch("up")
	before := s.awaitReady()
	require.Equal(s, corev1.ConditionTrue, conditionOf(&before, pod.InPlaceGate))
	s.apply(withImage(p, imageTwo, "main"))
	unready := s.await("the pod is unready", func(p *corev1.Pod) bool { return !isReady(p) })
	require.Equal(s, corev1.ConditionFalse, conditionOf(&unready, pod.InPlaceGate))
	require.Equal(s, containerID(&before, "main"), containerID(&unready, "main"))
	require.True(s, statusOf(&unready, "main").Ready, "the old container still serves requests in flight")
	s.removeFile("up")
	s.await("the new image runs", func(p *corev1.Pod) bool {
		return statusOf(p, "main").Image == imageTwo && statusOf(p, "main").State.Running != nil
	})
	s.consistently(quietPeriod, "it is not ready yet", func() bool { p, _ := s.current(); return conditionOf(&p, pod.InPlaceGate) == corev1.ConditionFalse })
	s.touch("up")
	after := s.awaitReady()
	require.Equal(s, corev1.ConditionTrue, conditionOf(&after, pod.InPlaceGate))
	require.Equal(s, before.UID, after.UID)
}

// stopOrderAcrossRestart: the termination order survives an agent restart.
func stopOrderAcrossRestart(s *scenarioT) func() {
	s.apply(s.pod(corev1.RestartPolicyAlways, regular("mesh", runUntilTerm("mesh", 0), injected()),
		regular("main", "trap 'echo main-term >> LOG; sleep 4; echo main-end >> LOG; exit 0' TERM; echo main >> LOG; sleep 100000 & wait")))
	s.awaitReady()
	s.eventually("both run", func() bool { return len(s.podOutput()) == 2 })
	s.remove()
	s.awaitLine("main-term", 1)
	return func() {
		s.awaitGone()
		require.Equal(s, []string{"main-term", "main-end", "mesh-term"}, s.podOutput()[2:])
	}
}

// launchOrderAcrossRestart: the launch order survives an agent restart.
func launchOrderAcrossRestart(s *scenarioT) func() {
	s.apply(s.pod(corev1.RestartPolicyAlways,
		regular("main", runUntilTerm("main", 0)), regular("first", runUntilTerm("first", 0), priority("10"), readinessProbe("up"))))
	s.awaitOutputLines("first")
	return func() {
		s.consistently(quietPeriod, "it still waits", func() bool { return len(s.podOutput()) == 1 })
		s.touch("up")
		s.awaitReady()
		s.awaitOutputLines("first", "main")
	}
}
