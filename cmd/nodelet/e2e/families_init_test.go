package e2e

import (
	"slices"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// initStories: what comes before the normal containers (INI rows).
func initStories() []story {
	return slices.Concat(
		policies("init order", initOrder),
		policies("init fails once", initFlaky),
		policies("init fails before a sidecar", initBeforeSidecar),
		policies("init fails after a sidecar", initAfterSidecar),
		[]story{
			{"init without an image", func(s *scene) { badImage(s, initial("bad", once("bad", 0), image(imageMissing)), "bad") }},
			{"sidecar without an image", func(s *scene) { badImage(s, sidecar("bad", stays("bad", 0), image(imageMissing)), "bad") }},
			{"startup gates", startupGates},
			{"startup of normal containers gates nothing", startupNormal},
			{"end while initialising", endInitialising},
		},
	)
}

// initOrder: one after the other, each to its end.
func initOrder(s *scene, policy corev1.RestartPolicy) {
	step := func(name string) part {
		return initial(name, "echo "+name+" >> LOG; sleep 0.3; echo "+name+"-end >> LOG")
	}
	s.apply(s.pod(policy, step("one"), step("two"), step("three"), normal("main", stays("main", 0))))
	p := s.awaitReady()
	s.awaitWrote("one", "one-end", "two", "two-end", "three", "three-end", "main")
	for i, name := range []string{"one", "two", "three"} {
		require.Equal(s, name, p.Status.InitContainerStatuses[i].Name)
		require.Equal(s, "Completed", endOf(&p, name).Reason)
		require.True(s, of(&p, name).Ready)
	}
}

// initFlaky: it is run again where the policy has it, else the pod has failed.
func initFlaky(s *scene, policy corev1.RestartPolicy) {
	s.apply(s.pod(policy, initial("prep", flaky("prep")), normal("main", stays("main", 0))))
	if policy == corev1.RestartPolicyNever {
		s.failsAtInit("prep", "prep")
		return
	}
	p := s.awaitReady()
	s.awaitWrote("prep", "prep", "main")
	require.EqualValues(s, 1, restarts(&p, "prep"))
	require.EqualValues(s, 1, of(&p, "prep").LastTerminationState.Terminated.ExitCode)
	require.NotContains(s, s.seenPhases(p.UID), corev1.PodFailed)
}

// failsAtInit waits for a pod whose init container failed for good.
func (s *scene) failsAtInit(failed string, lines ...string) {
	s.awaitPhase(corev1.PodFailed)
	p := s.await("its status is settled", func(p *corev1.Pod) bool { return of(p, failed).State.Terminated != nil })
	require.EqualValues(s, 1, endOf(&p, failed).ExitCode)
	require.Equal(s, "PodInitializing", waitsFor(&p, "main"))
	require.False(s, isReady(&p))
	s.holds(aWhile, "it stays so", func() bool {
		p, there := s.seen()
		return there && p.Status.Phase == corev1.PodFailed
	})
	require.Equal(s, lines, s.wrote())
}

// initBeforeSidecar: the sidecar comes only after it.
func initBeforeSidecar(s *scene, policy corev1.RestartPolicy) {
	s.apply(s.pod(policy, initial("prep", flaky("prep")), sidecar("side", stays("side", 0)), normal("main", stays("main", 0))))
	if policy == corev1.RestartPolicyNever {
		s.failsAtInit("prep", "prep")
		p, _ := s.seen()
		require.Equal(s, "PodInitializing", waitsFor(&p, "side"))
		return
	}
	s.awaitReady()
	s.eventually("all have begun", func() bool { return len(s.wrote()) == 4 })
	require.Equal(s, []string{"prep", "prep"}, s.wrote()[:2])
	p := s.awaitReady()
	require.EqualValues(s, 0, restarts(&p, "side"))
}

// initAfterSidecar: the sidecar runs meanwhile, and ends with a pod that has failed.
func initAfterSidecar(s *scene, policy corev1.RestartPolicy) {
	s.apply(s.pod(policy, sidecar("side", stays("side", 0)), initial("prep", "sleep 0.5; "+flaky("prep")), normal("main", stays("main", 0))))
	if policy == corev1.RestartPolicyNever {
		s.failsAtInit("prep", "side", "prep", "side-term")
		p, _ := s.seen()
		require.EqualValues(s, 0, endOf(&p, "side").ExitCode)
		return
	}
	p := s.awaitReady()
	s.awaitWrote("side", "prep", "prep", "main")
	require.EqualValues(s, 0, restarts(&p, "side"))
	require.EqualValues(s, 1, restarts(&p, "prep"))
}

// badImage: the pod waits, says why, and goes on when it is given another image.
func badImage(s *scene, bad part, name string) {
	p := s.pod(corev1.RestartPolicyNever, initial("first", once("first", 0)), bad, normal("main", stays("main", 0)))
	s.apply(p)
	waiting := s.await("it says why it waits", func(p *corev1.Pod) bool {
		return waitsFor(p, name) == "ImagePullBackOff"
	})
	require.Equal(s, corev1.PodPending, waiting.Status.Phase)
	require.Equal(s, "PodInitializing", waitsFor(&waiting, "main"))
	require.Contains(s, of(&waiting, name).State.Waiting.Message, imageMissing)
	s.awaitEvent("Failed ")
	s.apply(swapped(p, imageOne, name))
	after := s.awaitReady()
	s.eventually("all have begun", func() bool { return s.count("bad") == 1 && s.count("main") == 1 })
	wrote := s.wrote()
	require.Equal(s, "first", wrote[len(wrote)-3])
	require.EqualValues(s, 0, restarts(&after, name))
}

// startupGates: INV-8. Each sidecar starts when the one before it has passed.
func startupGates(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyAlways,
		sidecar("one", stays("one", 0), startup("one", 1000)), initial("prep", once("prep", 0)),
		sidecar("two", stays("two", 0), startup("two", 1000)), normal("main", stays("main", 0))))
	s.awaitWrote("one")
	s.holds(aWhile, "nothing else begins", func() bool { return len(s.wrote()) == 1 })
	s.touch("one")
	s.awaitWrote("one", "prep", "two")
	s.holds(aWhile, "nothing else begins", func() bool { return len(s.wrote()) == 3 })
	p, _ := s.seen()
	require.Equal(s, corev1.PodPending, p.Status.Phase)
	require.True(s, *of(&p, "one").Started)
	require.False(s, *of(&p, "two").Started)
	s.touch("two")
	s.awaitReady()
	s.awaitWrote("one", "prep", "two", "main")
}

// startupNormal: normal containers do not wait for each other's startup probes.
func startupNormal(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyAlways, normal("one", stays("one", 0), startup("up", 1000)), normal("two", stays("two", 0))))
	s.awaitLine("two", 1)
	p := s.await("two is ready", func(p *corev1.Pod) bool { return of(p, "two").Ready })
	require.False(s, of(&p, "one").Ready)
	require.False(s, isReady(&p))
	s.touch("up")
	s.awaitReady()
}

// endInitialising: nothing begins any more, and nobody waits for what never began.
func endInitialising(s *scene) {
	s.apply(s.pod(corev1.RestartPolicyAlways, sidecar("side", stays("side", 0)), initial("prep", stays("prep", 1)),
		sidecar("later", stays("later", 0)), normal("main", stays("main", 0))))
	s.awaitWrote("side", "prep")
	s.await("prep runs", func(p *corev1.Pod) bool { return of(p, "prep").State.Running != nil }) // a start that is under way would be cut off
	s.remove()
	s.awaitGone()
	require.Equal(s, []string{"side", "prep", "prep-term", "side-term"}, s.wrote())
}
