package e2e

import (
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// hookStories: hooks, and what waits for them (HK and TRM rows).
func hookStories() []story {
	return slices.Concat(
		policies("postStart fails", postStartFails),
		policies("preStop after failed liveness", func(s *scene, policy corev1.RestartPolicy) { preStopOfSick(s, policy, liveness("ok", 1)) }),
		policies("preStop after failed startup", func(s *scene, policy corev1.RestartPolicy) { preStopOfSick(s, policy, startup("ok", 1)) }),
		[]story{
			{"postStart order", postStartOrder},
			{"postStart of a sidecar", postStartSidecar},
			{"preStop hangs", preStopHangs},
			{"preStop of all at once", preStopTogether},
			{"preStop fails", preStopFails},
			{"no preStop for a job that is over", preStopOfJob},
		},
	)
}

// postStartOrder: the next container starts when the hook has ended.
func postStartOrder(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyAlways,
		normal("one", stays("one", 0), postStart("echo one-post >> LOG; sleep 1; echo one-posted >> LOG")),
		normal("two", stays("two", 0), postStart("echo two-post >> LOG; sleep 0.5; echo two-posted >> LOG")),
		normal("three", stays("three", 0))))
	p := s.awaitReady()
	s.eventually("all have begun", func() bool { return len(s.wrote()) == 7 })
	s.before("one-post", "one-posted")
	s.before("one-posted", "two")
	s.before("one-posted", "two-post")
	s.before("two-posted", "three")
	for _, name := range []string{"one", "two", "three"} {
		require.EqualValues(s, 0, restarts(&p, name))
	}
}

// postStartSidecar: a sidecar has started when its hook has ended.
func postStartSidecar(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("side", stays("side", 0), postStart("while test ! -e LOG-go; do sleep 0.1; done; echo posted >> LOG")),
		initial("prep", once("prep", 0)), normal("main", stays("main", 0))))
	s.awaitWrote("side")
	s.holds(aWhile, "nothing else begins", func() bool { return len(s.wrote()) == 1 })
	s.touch("go")
	s.awaitReady()
	s.awaitWrote("side", "posted", "prep", "main")
}

// postStartFails: the container is ended, and comes again as its policy has it.
func postStartFails(s *scene, policy corev1.RestartPolicy) {
	s.apply(s.pod(policy, normal("main", stays("main", 1), postStart("while test ! -e LOG-armed; do sleep 0.1; done; test -e LOG-ok"))))
	s.awaitLine("main", 1)
	s.touch("armed") // the trap is set
	s.awaitLine("main-term", 1)
	s.awaitEvent("FailedPostStartHook PostStart hook failed: ")
	s.touch("ok")
	if policy == corev1.RestartPolicyNever {
		p := s.awaitPhase(corev1.PodFailed)
		require.EqualValues(s, 1, endOf(&p, "main").ExitCode)
		require.Equal(s, []string{"main", "main-term"}, s.wrote())
		return
	}
	p := s.awaitReady()
	require.GreaterOrEqual(s, restarts(&p, "main"), int32(1))
}

// preStopOfSick: one that is ended for a probe goes through its hook.
func preStopOfSick(s *scene, policy corev1.RestartPolicy, probe with) {
	s.apply(s.pod(policy, normal("main", stays("main", 1), probe, preStop("echo main-pre >> LOG; touch LOG-ok"))))
	if policy == corev1.RestartPolicyNever {
		s.awaitPhase(corev1.PodFailed)
		s.awaitWrote("main", "main-pre", "main-term")
		return
	}
	p := s.await("it is well the second time", func(p *corev1.Pod) bool { return restarts(p, "main") == 1 && isReady(p) })
	s.awaitWrote("main", "main-pre", "main-term", "main")
	s.awaitEvent("Unhealthy ")
	require.EqualValues(s, 1, of(&p, "main").LastTerminationState.Terminated.ExitCode)
}

// preStopHangs: the hook has the grace and no more; the signal comes all the same.
func preStopHangs(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyAlways, grace(3), normal("main", stays("main", 0), preStop("echo main-pre >> LOG; sleep 1000"))))
	s.awaitReady()
	s.awaitLine("main", 1)
	began := time.Now()
	s.remove()
	s.awaitGone()
	require.GreaterOrEqual(s, time.Since(began), 3*time.Second)
	require.Equal(s, []string{"main", "main-pre", "main-term"}, s.wrote())
	s.awaitEvent("FailedPreStopHook PreStop hook did not end within the grace period and was ended")
}

// preStopTogether: all hooks begin at once, also those of sidecars, which then wait for their turn.
func preStopTogether(s *scene) {
	hook := func(name string) with {
		return preStop("echo " + name + "-pre >> LOG; touch LOG-" + name +
			"; while test ! -e LOG-side || test ! -e LOG-one || test ! -e LOG-two; do sleep 0.1; done; echo " + name + "-done >> LOG")
	}
	s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("side", stays("side", 0), hook("side")), normal("one", stays("one", 0), hook("one")),
		normal("two", stays("two", 0), hook("two"))))
	s.awaitReady()
	s.eventually("all have begun", func() bool { return len(s.wrote()) == 3 })
	s.remove()
	s.awaitGone()
	lines := s.wrote()[3:]
	require.Len(s, lines, 9)
	require.ElementsMatch(s, []string{"side-pre", "one-pre", "two-pre"}, lines[:3])
	require.Equal(s, "side-term", lines[8])
	s.before("one-done", "one-term")
	s.before("two-done", "two-term")
}

// preStopFails: it is told, and the container ends.
func preStopFails(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyAlways, normal("main", stays("main", 0), preStop("echo main-pre >> LOG; exit 7"))))
	s.awaitReady()
	s.awaitLine("main", 1)
	s.remove()
	s.awaitGone()
	s.awaitWrote("main", "main-pre", "main-term")
	s.awaitEvent("FailedPreStopHook ")
}

// preStopOfJob: what ended by itself has no hook to run.
func preStopOfJob(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyNever, sidecar("side", stays("side", 0), preStop("echo side-pre >> LOG")),
		normal("main", until("main", "go", 0), preStop("echo main-pre >> LOG"))))
	s.eventually("both have begun", func() bool { return len(s.wrote()) == 2 })
	s.touch("go")
	s.awaitPhase(corev1.PodSucceeded)
	s.eventually("all have ended", func() bool { return len(s.wrote()) >= 5 })
	require.Equal(s, []string{"main-end", "side-pre", "side-term"}, s.wrote()[2:])
}
