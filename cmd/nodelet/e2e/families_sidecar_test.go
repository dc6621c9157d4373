package e2e

import (
	"fmt"
	"slices"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// sidecarStories: sidecars beside normal containers, and after them.
func sidecarStories() []story {
	list := slices.Concat(
		policies("sidecar ends with 0 again and again", func(s *scene, policy corev1.RestartPolicy) { sidecarLoop(s, policy, 0) }),
		policies("sidecar ends with 1 again and again", func(s *scene, policy corev1.RestartPolicy) { sidecarLoop(s, policy, 1) }),
	)
	for _, ends := range []struct {
		main, side int
		phase      corev1.PodPhase
	}{{0, 3, corev1.PodSucceeded}, {1, 0, corev1.PodFailed}} {
		list = append(list, story{fmt.Sprintf("job ends with %d and its sidecars with %d", ends.main, ends.side), func(s *scene) {
			jobWithSidecars(s, ends.main, ends.side, ends.phase)
		}})
	}
	return append(list,
		story{"reverse end of sidecars", reverseEnd},
		story{"sidecar overruns the grace", sidecarOverruns},
		story{"normal container overruns the grace", normalOverruns},
		story{"normal container ends in time", normalInTime},
	)
}

// sidecarLoop: INV-8. It is started again under any policy, moves nobody,
// and does not keep a job from ending.
func sidecarLoop(s *scene, policy corev1.RestartPolicy, code int) {
	s.apply(s.pod(policy, sidecar("side", fmt.Sprintf("echo side >> LOG; sleep 0.7; exit %d", code)), normal("main", until("main", "go", 0))))
	before := s.await("main runs", func(p *corev1.Pod) bool { return of(p, "main").State.Running != nil })
	p := s.await("the sidecar came three times", func(p *corev1.Pod) bool { return restarts(p, "side") >= 2 })
	require.Equal(s, corev1.PodRunning, p.Status.Phase)
	require.EqualValues(s, code, of(&p, "side").LastTerminationState.Terminated.ExitCode)
	require.Equal(s, containerID(&before, "main"), containerID(&p, "main"))
	s.touch("go")
	if policy == corev1.RestartPolicyAlways {
		s.awaitLine("main", 2)
		return
	}
	p = s.awaitPhase(corev1.PodSucceeded)
	require.Equal(s, 1, s.count("main"))
	n := s.count("side")
	s.holds(aWhile, "the sidecar does not come again", func() bool { return s.count("side") == n })
}

// jobWithSidecars: INV-9. The sidecars end after the job, the last
// one first, and have no say in how the pod ended.
func jobWithSidecars(s *scene, main, side int, phase corev1.PodPhase) {
	s.apply(s.pod(corev1.RestartPolicyNever, sidecar("one", stays("one", side)), sidecar("two", stays("two", side)), normal("main", until("main", "go", main))))
	s.eventually("all have begun", func() bool { return len(s.wrote()) == 3 })
	s.touch("go")
	s.awaitPhase(phase)
	p := s.await("all have ended", func(p *corev1.Pod) bool { return of(p, "one").State.Terminated != nil })
	require.Equal(s, []string{"main-end", "two-term", "one-term"}, s.wrote()[3:])
	require.EqualValues(s, main, endOf(&p, "main").ExitCode)
	for _, name := range []string{"one", "two"} {
		require.EqualValues(s, side, endOf(&p, name).ExitCode)
	}
	require.False(s, isReady(&p))
}

// reverseEnd: the normal containers first, then the sidecars from the last.
func reverseEnd(s *scene) {
	slow := func(name string) string {
		return "trap 'sleep 0.3; echo " + name + "-term >> LOG; exit 0' TERM; echo " + name + " >> LOG; sleep 100000 & wait"
	}
	s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("one", stays("one", 0)), sidecar("two", slow("two")), sidecar("three", stays("three", 0)),
		normal("main", slow("main")), normal("other", stays("other", 0))))
	s.awaitReady()
	s.eventually("all have begun", func() bool { return len(s.wrote()) == 5 })
	s.remove()
	s.awaitGone()
	require.Equal(s, []string{"three-term", "two-term", "one-term"}, s.wrote()[7:])
	require.ElementsMatch(s, []string{"main-term", "other-term"}, s.wrote()[5:7])
}

// sidecarOverruns: one that has to be killed does not spoil the job.
func sidecarOverruns(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyNever, grace(3), sidecar("one", stays("one", 0)), sidecar("side", deaf("side")), normal("main", until("main", "go", 0))))
	s.eventually("all have begun", func() bool { return len(s.wrote()) == 3 })
	s.touch("go")
	s.awaitPhase(corev1.PodSucceeded)
	p := s.await("all have ended", func(p *corev1.Pod) bool {
		return of(p, "side").State.Terminated != nil && of(p, "one").State.Terminated != nil
	})
	require.EqualValues(s, 137, endOf(&p, "side").ExitCode)
	require.EqualValues(s, 0, endOf(&p, "one").ExitCode, "it was asked all the same")
}

// normalOverruns: a normal container that has to be killed makes the pod fail.
func normalOverruns(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyNever, grace(2), normal("main", deaf("main"))))
	p := s.awaitReady()
	s.awaitLine("main", 1)
	s.remove()
	s.awaitGone()
	require.Equal(s, corev1.PodFailed, s.lastPhase(&p))
}

// normalInTime: one that ends well in time does not.
func normalInTime(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyNever, sidecar("side", stays("side", 4)), normal("main", stays("main", 0))))
	p := s.awaitReady()
	s.awaitLine("main", 1)
	s.awaitLine("side", 1)
	s.remove()
	s.awaitGone()
	require.Equal(s, corev1.PodSucceeded, s.lastPhase(&p))
}

// lastPhase returns the last phase that the pod was seen in.
func (s *scene) lastPhase(p *corev1.Pod) corev1.PodPhase {
	phases := s.seenPhases(p.UID)
	return phases[len(phases)-1]
}
