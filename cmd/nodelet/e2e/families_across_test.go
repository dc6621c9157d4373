package e2e

import (
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// agentStories: the agent dies in the middle, and another one takes over.
func agentStories() []across {
	return []across{
		{"while initialising", func(s *scene) func() {
			s.apply(s.pod(corev1.RestartPolicyAlways, initial("first", once("first", 0)), initial("prep", until("prep", "go", 0)), normal("main", stays("main", 0))))
			s.awaitWrote("first", "prep")
			return func() {
				s.touch("go")
				p := s.awaitReady()
				s.awaitWrote("first", "prep", "prep-end", "main")
				require.EqualValues(s, 0, restarts(&p, "prep"))
			}
		}},
		{"behind a gate", func(s *scene) func() {
			s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("side", stays("side", 0), startup("up", 1000)), normal("main", stays("main", 0))))
			s.awaitWrote("side")
			return func() {
				s.holds(aWhile, "the gate is shut", func() bool { return len(s.wrote()) == 1 })
				s.touch("up")
				s.awaitReady()
				s.awaitWrote("side", "main")
			}
		}},
		{"while ending", func(s *scene) func() {
			s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("side", stays("side", 0)),
				normal("main", "trap 'echo main-term >> LOG; sleep 4; echo main-end >> LOG; exit 0' TERM; echo main >> LOG; sleep 100000 & wait")))
			s.awaitReady()
			s.awaitWrote("side", "main")
			s.remove()
			s.awaitWrote("side", "main", "main-term")
			return func() {
				s.awaitGone()
				require.Equal(s, []string{"side", "main", "main-term", "main-end", "side-term"}, s.wrote())
			}
		}},
		{"before its turn", launchAcross},
		{"while ending with injected containers", injectedAcross},
		{"after the deadline began", deadlineAcross},
		{"after an init container was removed", func(s *scene) func() { return removedInit(s, corev1.RestartPolicyAlways) }},
		{"after an init container of a job was removed", func(s *scene) func() { return removedInit(s, corev1.RestartPolicyNever) }},
		{"after a job", func(s *scene) func() {
			s.apply(s.pod(corev1.RestartPolicyNever, initial("prep", once("prep", 0)), sidecar("side", stays("side", 0)), normal("main", once("main", 6))))
			before := s.awaitPhase(corev1.PodFailed)
			s.awaitLine("side-term", 1)
			lines := s.wrote()
			return func() {
				s.holds(aWhile, "it is over", func() bool {
					p, there := s.seen()
					return there && p.Status.Phase == corev1.PodFailed && p.UID == before.UID
				})
				require.Equal(s, lines, s.wrote(), "INV-7")
				p, _ := s.seen()
				require.Equal(s, endOf(&before, "main"), endOf(&p, "main"))
			}
		}},
		{"in a crash loop", func(s *scene) func() {
			s.apply(s.pod(corev1.RestartPolicyAlways, normal("main", "echo main >> LOG; exit 3")))
			before := s.await("it loops", func(p *corev1.Pod) bool { return restarts(p, "main") >= 2 })
			return func() {
				s.holds(aWhile, "INV-11", func() bool { p, _ := s.seen(); return restarts(&p, "main") >= restarts(&before, "main") })
				s.await("it loops on", func(p *corev1.Pod) bool { return restarts(p, "main") > restarts(&before, "main") })
				s.eventually("INV-11: each run has its number", func() bool { p, _ := s.seen(); return int(restarts(&p, "main"))+1 == s.count("main") })
			}
		}},
	}
}

// deadlineAcross: INV-28. The deadline counts from a start time that survives.
func deadlineAcross(s *scene) func() {
	seconds := max(s.deadline, 10)
	s.apply(s.pod(corev1.RestartPolicyAlways, deadline(seconds), normal("main", stays("main", 0))))
	before := s.awaitReady()
	s.awaitWrote("main")
	s.eventually("half of it is over", func() bool { return time.Since(before.Status.StartTime.Time) > time.Duration(seconds/2)*time.Second })
	return func() {
		anew := time.Since(before.Status.StartTime.Time) + time.Duration(seconds)*time.Second
		p := s.awaitPhase(corev1.PodFailed)
		require.True(s, before.Status.StartTime.Equal(p.Status.StartTime))
		require.Equal(s, "DeadlineExceeded", p.Status.Reason)
		lived := endOf(&p, "main").FinishedAt.Sub(p.Status.StartTime.Time)
		require.GreaterOrEqual(s, lived, time.Duration(seconds-1)*time.Second, "times are in whole seconds")
		require.Less(s, lived, anew, "the next agent did not begin anew")
		require.Equal(s, []string{"main", "main-term"}, s.wrote())
	}
}

// removedInit: INV-7, INV-12. An init container that completed, and of which
// the runtime knows nothing any more, has completed, and is not run again.
func removedInit(s *scene, policy corev1.RestartPolicy) func() {
	s.apply(s.pod(policy, initial("prep", "echo prep >> LOG; exit 0"), initial("again", flaky("again")), normal("main", stays("main", 0))))
	var before corev1.Pod
	if policy == corev1.RestartPolicyNever {
		before = s.awaitPhase(corev1.PodFailed)
	} else {
		before = s.awaitReady()
		s.awaitLine("main", 1)
	}
	lines := s.wrote()
	for _, name := range []string{"prep", "again"} {
		_, err := s.cri.RemoveContainer(s.ctx, &runtimeapi.RemoveContainerRequest{ContainerId: containerID(&before, name)})
		require.NoError(s, err)
	}
	return func() {
		s.holds(aWhile, "it is as it was", func() bool {
			p, there := s.seen()
			return there && p.Status.Phase == before.Status.Phase && isReady(&p) == isReady(&before)
		})
		p, _ := s.seen()
		require.Equal(s, "Completed", endOf(&p, "prep").Reason)
		require.Equal(s, endOf(&before, "prep"), endOf(&p, "prep"))
		require.Equal(s, endOf(&before, "again").ExitCode, endOf(&p, "again").ExitCode)
		require.Equal(s, restarts(&before, "again"), restarts(&p, "again"))
		require.Equal(s, lines, s.wrote())
	}
}

// rebootStories: nothing runs any more when the agent comes back. Pods begin from
// the beginning, in order, in another sandbox; what had ended stays ended.
func rebootStories() []across {
	return []across{
		{"of a service", func(s *scene) func() {
			s.apply(s.pod(corev1.RestartPolicyAlways, initial("prep", once("prep", 0)), sidecar("side", stays("side", 0), startup("up", 1000)),
				initial("then", once("then", 0)), normal("main", stays("main", 0))))
			s.touch("up")
			before := s.awaitReady()
			s.awaitWrote("prep", "side", "then", "main")
			return func() {
				after := s.await("it runs again", func(p *corev1.Pod) bool { return isReady(p) && containerID(p, "main") != containerID(&before, "main") })
				s.awaitWrote("prep", "side", "then", "main", "prep", "side", "then", "main")
				require.Equal(s, before.UID, after.UID)
				require.EqualValues(s, 1, restarts(&after, "main"))
				require.True(s, before.Status.StartTime.Equal(after.Status.StartTime))
			}
		}},
		{"of a job that ended", func(s *scene) func() {
			s.apply(s.pod(corev1.RestartPolicyNever, initial("prep", once("prep", 0)), normal("main", once("main", 0))))
			before := s.awaitPhase(corev1.PodSucceeded)
			return func() {
				s.holds(aWhile, "INV-7", func() bool {
					p, there := s.seen()
					return there && p.Status.Phase == corev1.PodSucceeded && p.UID == before.UID
				})
				require.Equal(s, []string{"prep", "main"}, s.wrote())
			}
		}},
		{"of a job that ran", func(s *scene) func() {
			s.apply(s.pod(corev1.RestartPolicyNever, initial("prep", once("prep", 0)), normal("main", stays("main", 0))))
			s.awaitReady()
			s.awaitWrote("prep", "main")
			return func() {
				s.awaitPhase(corev1.PodFailed)
				require.Equal(s, []string{"prep", "main"}, s.wrote())
			}
		}},
		{"of a job that had done a part", func(s *scene) func() {
			s.apply(s.pod(corev1.RestartPolicyOnFailure, normal("done", once("done", 0)), normal("main", until("main", "go", 0))))
			s.await("one is done", func(p *corev1.Pod) bool {
				return of(p, "done").State.Terminated != nil && of(p, "main").State.Running != nil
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
