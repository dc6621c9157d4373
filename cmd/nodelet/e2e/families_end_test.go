package e2e

import (
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// endStories: how pods end by themselves, and by force.
func endStories() []story {
	return []story{
		{"out of memory", func(s *scene) {
			s.apply(s.pod(corev1.RestartPolicyNever, normal("main", "", runs(s.oom...), memory("48Mi"))))
			s.outOfMemory("main")
		}},
		{"init out of memory", func(s *scene) {
			s.apply(s.pod(corev1.RestartPolicyNever, initial("prep", "", runs(s.oom...), memory("48Mi")), normal("main", stays("main", 0))))
			s.outOfMemory("prep")
			require.Empty(s, s.wrote())
		}},
		{"out of memory again and again", func(s *scene) {
			s.apply(s.pod(corev1.RestartPolicyAlways, normal("main", "", runs(s.oom...), memory("48Mi"))))
			p := s.await("started again", func(p *corev1.Pod) bool {
				return restarts(p, "main") >= 1 && of(p, "main").LastTerminationState.Terminated != nil
			})
			require.Equal(s, "OOMKilled", of(&p, "main").LastTerminationState.Terminated.Reason)
		}},
		{"deadline", func(s *scene) {
			// The deadline is added once the containers run: on a loaded machine it could expire before they start.
			side, main := sidecar("side", stays("side", 0)), normal("main", stays("main", 0))
			s.apply(s.pod(corev1.RestartPolicyAlways, side, main))
			s.eventually("both run", func() bool { return len(s.wrote()) == 2 })
			s.apply(s.pod(corev1.RestartPolicyAlways, deadline(s.deadline), side, main))
			p := s.awaitPhase(corev1.PodFailed)
			require.Equal(s, "DeadlineExceeded", p.Status.Reason)
			require.GreaterOrEqual(s, time.Since(p.Status.StartTime.Time), time.Duration(s.deadline)*time.Second)
			s.eventually("all have ended", func() bool { return len(s.wrote()) == 4 })
			require.Equal(s, []string{"main-term", "side-term"}, s.wrote()[2:])
		}},
		{"deadline while initialising", func(s *scene) {
			prep, main := initial("prep", stays("prep", 1)), normal("main", stays("main", 0))
			s.apply(s.pod(corev1.RestartPolicyAlways, prep, main))
			s.awaitWrote("prep")
			s.apply(s.pod(corev1.RestartPolicyAlways, deadline(s.deadline), prep, main))
			p := s.awaitPhase(corev1.PodFailed)
			require.Equal(s, "DeadlineExceeded", p.Status.Reason)
			s.awaitWrote("prep", "prep-term")
		}},
		{"a job fails", func(s *scene) {
			s.apply(s.pod(corev1.RestartPolicyNever, normal("good", once("good", 0)), normal("bad", "sleep 0.5; "+once("bad", 5))))
			p := s.awaitPhase(corev1.PodFailed)
			require.EqualValues(s, 5, endOf(&p, "bad").ExitCode)
			require.Equal(s, "Error", endOf(&p, "bad").Reason)
			require.Equal(s, "Completed", endOf(&p, "good").Reason)
			s.holds(aWhile, "nothing runs again", func() bool { return len(s.wrote()) == 2 })
		}},
		{"a job is run until it succeeds", func(s *scene) {
			s.apply(s.pod(corev1.RestartPolicyOnFailure, normal("main", flaky("main")), normal("good", once("good", 0))))
			p := s.awaitPhase(corev1.PodSucceeded)
			require.EqualValues(s, 1, restarts(&p, "main"))
			require.EqualValues(s, 0, restarts(&p, "good"))
			require.Equal(s, 1, s.count("good"))
		}},
	}
}

func (s *scene) outOfMemory(name string) {
	p := s.awaitPhase(corev1.PodFailed)
	require.Equal(s, "OOMKilled", endOf(&p, name).Reason)
	require.EqualValues(s, 137, endOf(&p, name).ExitCode)
	require.EqualValues(s, 0, restarts(&p, name))
}

// restartAllStories: all containers of a pod run again in its sandbox.
func restartAllStories() []story {
	return []story{
		{"all again twice", restartAllTwice},
		{"all again by an init container", func(s *scene) {
			restartAllOnce(s, s.pod(corev1.RestartPolicyNever, initial("source", "echo source >> LOG; if test -e LOG-source; then exit 0; fi; touch LOG-source; exit 42", restartsAll(42)),
				sidecar("side", stays("side", 0)), normal("main", until("main", "go", 0))))
			require.Equal(s, []string{"source", "source"}, s.wrote()[:2])
		}},
		{"all again by a sidecar", func(s *scene) {
			restartAllOnce(s, s.pod(corev1.RestartPolicyNever, initial("prep", once("prep", 0)),
				sidecar("source", "trap 'exit 0' TERM; echo source >> LOG; if test ! -e LOG-source; then sleep 1; touch LOG-source; exit 42; fi; sleep 100000 & wait", restartsAll(42)),
				normal("main", until("main", "go", 0))))
			require.Equal(s, 2, s.count("prep"))
		}},
	}
}

// restartAllTwice: with a second trigger, under Never, with an init container and
// a sidecar.
func restartAllTwice(s *scene) {
	source := "echo source >> LOG; while test ! -e LOG-main; do sleep 0.1; done; rm LOG-main; if test -e LOG-second; then exit 0; fi; if test -e LOG-first; then touch LOG-second; exit 42; fi; touch LOG-first; exit 42"
	main := "echo main >> LOG; touch LOG-main; while test ! -e LOG-go; do sleep 0.1; done"
	s.apply(s.pod(corev1.RestartPolicyNever, initial("prep", once("prep", 0)), sidecar("side", stays("side", 3)),
		normal("source", source, restartsAll(42)), normal("main", main)))
	p := s.await("all ran three times", func(p *corev1.Pod) bool { return restarts(p, "main") == 2 && of(p, "main").State.Running != nil })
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

// restartAllOnce waits until a pod went through it once and came to its end.
func restartAllOnce(s *scene, p *corev1.Pod) {
	s.apply(p)
	ready := s.await("all ran twice", func(p *corev1.Pod) bool { return isReady(p) && restarts(p, "source") == 1 })
	s.touch("go")
	done := s.awaitPhase(corev1.PodSucceeded)
	require.NotContains(s, s.seenPhases(done.UID), corev1.PodFailed)
	require.EqualValues(s, 1, restarts(&done, "source"))
	require.Equal(s, ready.UID, done.UID)
}
