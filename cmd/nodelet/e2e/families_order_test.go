package e2e

import (
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// orderStories: containers that start and end in an order that they or their pod ask
// for, by the names of OpenKruise.
func orderStories() []story {
	return []story{
		{"launch by priority", launchByPriority},
		{"launch in order", launchInOrder},
		{"launch behind one that failed", launchBehindFailed},
		{"job and its mute sidecar onfailure", func(s *scene) { jobSidecar(s, corev1.RestartPolicyOnFailure, true, corev1.PodSucceeded) }},
		{"job and its mute sidecar never", func(s *scene) { jobSidecar(s, corev1.RestartPolicyNever, true, corev1.PodSucceeded) }},
		{"job and its sidecar never", func(s *scene) { jobSidecar(s, corev1.RestartPolicyNever, false, corev1.PodFailed) }},
		{"injected containers end last", injectedLast},
		{"swap behind a gate", swapBehindGate},
	}
}

func priority(n string) with { return variable(pod.LaunchEnv, n) }

func variable(name, value string) with {
	return func(c *corev1.Container) { c.Env = append(c.Env, corev1.EnvVar{Name: name, Value: value}) }
}

func readiness(file string) with {
	return func(c *corev1.Container) { c.ReadinessProbe = exists(file, 1) }
}

func annotation(name, value string) part {
	return func(p *corev1.Pod) {
		if p.Annotations == nil {
			p.Annotations = map[string]string{}
		}
		p.Annotations[name] = value
	}
}

// launchByPriority: each starts when those of a higher priority are ready, and says
// what it waits for. What has started once waits for nobody.
func launchByPriority(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyAlways,
		normal("last", until("last", "crash", 1), priority("-1")),
		normal("main", stays("main", 0)),
		normal("first", stays("first", 0), priority("10"), readiness("up"))))
	s.awaitWrote("first")
	p := s.await("the others wait", func(p *corev1.Pod) bool { return waitsFor(p, "main") == "LaunchPriority" })
	require.Equal(s, "container first of a higher priority is not ready yet", of(&p, "main").State.Waiting.Message)
	s.holds(aWhile, "only the first runs", func() bool { return len(s.wrote()) == 1 })
	s.touch("up")
	s.awaitReady()
	s.awaitWrote("first", "main", "last")

	s.untouch("up")
	s.await("the first is not ready", func(p *corev1.Pod) bool { return !of(p, "first").Ready })
	s.touch("crash")
	s.awaitLine("last", 2)
}

// launchInOrder: the order of the list, without a variable.
func launchInOrder(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyAlways, annotation(pod.LaunchAnnotation, pod.LaunchOrdered),
		normal("one", "sleep 0.5; "+stays("one", 0), startup("up", 1000)), normal("two", stays("two", 0)), normal("three", stays("three", 0))))
	s.awaitWrote("one")
	s.touch("up")
	s.awaitReady()
	s.eventually("all run", func() bool { return len(s.wrote()) == 3 })
	s.before("one", "two")
}

// launchBehindFailed: what a container waits for may never come.
func launchBehindFailed(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyNever, annotation(pod.LaunchAnnotation, pod.LaunchOrdered),
		normal("job", once("job", 0)), normal("one", once("one", 3), startup("up", 1000)), normal("two", once("two", 0))))
	p := s.awaitPhase(corev1.PodFailed)
	require.Equal(s, []string{"job", "one"}, s.wrote())
	require.EqualValues(s, 3, endOf(&p, "one").ExitCode)
	require.Nil(s, of(&p, "two").State.Terminated, "it never ran")
}

func jobSidecarOf(mute bool) with {
	return func(c *corev1.Container) {
		variable(pod.JobSidecarEnv, pod.VariableTrue)(c)
		if mute {
			variable(pod.JobIgnoreExitCodeEnv, pod.VariableTrue)(c)
		}
	}
}

// jobSidecar: what is only there for a job ends with it, with its hook, and does not
// come again. How it ended counts unless it has no say.
func jobSidecar(s *scene, policy corev1.RestartPolicy, mute bool, phase corev1.PodPhase) {
	s.apply(s.pod(policy, sidecar("seed", stays("seed", 0)),
		normal("log", stays("log", 7), jobSidecarOf(mute), preStop("echo log-pre >> LOG")), normal("main", until("main", "go", 0))))
	s.eventually("all run", func() bool { return len(s.wrote()) == 3 })
	s.touch("go")
	p := s.awaitPhase(phase)
	require.Equal(s, []string{"main-end", "log-pre", "log-term", "seed-term"}, s.wrote()[3:])
	require.EqualValues(s, 7, endOf(&p, "log").ExitCode)
	require.Equal(s, mute, conditionOf(&p, status.SidecarTerminated) == corev1.ConditionTrue)
	s.awaitEvent("JobDone The main containers are done; the pod ends with its sidecars: log")
	s.holds(aWhile, "nothing comes again", func() bool { return len(s.wrote()) == 7 })
}

func injected() with { return variable(pod.InjectedEnv, pod.VariableTrue) }

// slow needs a moment to end.
func slow(name string) string {
	return "trap 'sleep 0.3; echo " + name + "-term >> LOG; exit 0' TERM; echo " + name + " >> LOG; sleep 100000 & wait"
}

// injectedLast: the containers of the pod itself end first, then what was put into it
// from the last that started, then native sidecars.
func injectedLast(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("seed", stays("seed", 0)), normal("mesh", stays("mesh", 0), injected()),
		normal("main", slow("main")), normal("log", slow("log"), injected()), normal("other", stays("other", 0))))
	s.awaitReady()
	s.eventually("all have begun", func() bool { return len(s.wrote()) == 5 })
	s.remove()
	s.awaitGone()
	require.ElementsMatch(s, []string{"main-term", "other-term"}, s.wrote()[5:7])
	require.Equal(s, []string{"log-term", "mesh-term", "seed-term"}, s.wrote()[7:])
}

// swapBehindGate: a pod with the gate for it is out of service for a while before its
// container is swapped, and until the new one is ready.
func swapBehindGate(s *scene) {
	gate := func(p *corev1.Pod) {
		p.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: pod.InPlaceGate}}
	}
	p := s.pod(corev1.RestartPolicyAlways, gate, annotation(pod.InPlaceGraceAnnotation, "3"), normal("main", stays("main", 0), readiness("up")))
	s.apply(p)
	s.touch("up")
	before := s.awaitReady()
	require.Equal(s, corev1.ConditionTrue, conditionOf(&before, pod.InPlaceGate))
	s.apply(swapped(p, imageTwo, "main"))
	left := s.await("it is out of service", func(p *corev1.Pod) bool { return !isReady(p) })
	require.Equal(s, corev1.ConditionFalse, conditionOf(&left, pod.InPlaceGate))
	require.Equal(s, containerID(&before, "main"), containerID(&left, "main"))
	require.True(s, of(&left, "main").Ready, "the old one serves what is under way")
	s.untouch("up")
	s.await("it was swapped", func(p *corev1.Pod) bool { return of(p, "main").Image == imageTwo && of(p, "main").State.Running != nil })
	s.holds(aWhile, "it is not ready yet", func() bool { p, _ := s.seen(); return conditionOf(&p, pod.InPlaceGate) == corev1.ConditionFalse })
	s.touch("up")
	after := s.awaitReady()
	require.Equal(s, corev1.ConditionTrue, conditionOf(&after, pod.InPlaceGate))
	require.Equal(s, before.UID, after.UID)
}

// injectedAcross: the agent dies while a pod ends.
func injectedAcross(s *scene) func() {
	s.apply(s.pod(corev1.RestartPolicyAlways, normal("mesh", stays("mesh", 0), injected()),
		normal("main", "trap 'echo main-term >> LOG; sleep 4; echo main-end >> LOG; exit 0' TERM; echo main >> LOG; sleep 100000 & wait")))
	s.awaitReady()
	s.eventually("both run", func() bool { return len(s.wrote()) == 2 })
	s.remove()
	s.awaitLine("main-term", 1)
	return func() {
		s.awaitGone()
		require.Equal(s, []string{"main-term", "main-end", "mesh-term"}, s.wrote()[2:])
	}
}

// launchAcross: the agent dies while one waits, and when all have come to their turn.
func launchAcross(s *scene) func() {
	s.apply(s.pod(corev1.RestartPolicyAlways,
		normal("main", stays("main", 0)), normal("first", stays("first", 0), priority("10"), readiness("up"))))
	s.awaitWrote("first")
	return func() {
		s.holds(aWhile, "it still waits", func() bool { return len(s.wrote()) == 1 })
		s.touch("up")
		s.awaitReady()
		s.awaitWrote("first", "main")
	}
}
