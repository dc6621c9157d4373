package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func podWithClass(name, class string, edits ...func(*corev1.Pod)) *corev1.Pod {
	p := newPod(name)
	p.Spec.PriorityClassName = class
	for _, edit := range edits {
		edit(p)
	}
	return p
}

type priorityClasses = []*schedulingv1.PriorityClass

// A pod gets the priority of its class, waits if the class is missing, and keeps its priority when the class changes.
func TestPriorityClass(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		gold := newPriorityClass("gold", 1000)
		a, late := podWithClass("a", "gold"), podWithClass("late", "silver")
		wrong := podWithClass("wrong", "gold", func(p *corev1.Pod) { p.Spec.Priority = new(int32(3)) })
		s.sendWithClasses(priorityClasses{gold}, a, late, wrong, newPod("plain"))
		require.Equal(s, []string{"a main", "plain main"}, s.running())
		s.requirePriority("a", "gold", 1000)
		require.Nil(s, s.getPod("plain").Spec.Priority)
		require.Equal(s, "PriorityClassNotFound", s.getPod("late").Status.Reason)
		require.Equal(s, `spec.priorityClassName: PriorityClass "silver" not found; the pod starts when it is created`, s.getPod("late").Status.Message)
		require.Equal(s, 1, s.eventCounts("late")["PriorityClassNotFound"])
		require.Equal(s, "PriorityMismatch", s.getPod("wrong").Status.Reason)
		require.Equal(s, 1, s.eventCounts("wrong")["PriorityMismatch"])

		silver := newPriorityClass("silver", 500)
		s.sendWithClasses(priorityClasses{gold, silver}, a, late, wrong, newPod("plain"))
		require.Equal(s, []string{"a main", "late main", "plain main"}, s.running())
		s.requirePriority("late", "silver", 500)

		// Changing the value, adding a default or deleting the class recreates no pod.
		before := s.uid("a")
		requireUnchanged := func() {
			s.Helper()
			s.advance(time.Minute)
			require.Equal(s, []string{"a main", "late main", "plain main"}, s.running())
			s.requirePriority("a", "gold", 1000)
			s.requirePriority("late", "silver", 500)
			require.Nil(s, s.getPod("plain").Spec.Priority)
			require.Equal(s, before, s.uid("a"))
			require.Empty(s, s.stopTimeouts(""))
		}
		s.sendWithClasses(priorityClasses{newPriorityClass("gold", 5), defaultClass("usual", 7)}, a, late, wrong, newPod("plain"))
		requireUnchanged()
		s.sendWithClasses(nil, a, late, newPod("plain"))
		requireUnchanged()
		s.restart()
		s.sendWithClasses(nil, a, late, newPod("plain"))
		requireUnchanged()
		labelled := editedPod(a, func(p *corev1.Pod) { p.Labels = map[string]string{"x": "y"} })
		s.sendWithClasses(nil, labelled, late, newPod("plain"))
		requireUnchanged()
		require.Equal(s, "y", s.getPod("a").Labels["x"])

		// A recreated pod gets the current value.
		other := editedPod(labelled, func(p *corev1.Pod) { p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "A", Value: "b"}} })
		s.sendWithClasses(nil, other, late, newPod("plain"))
		requireUnchanged()
		require.Equal(s, 1, s.eventCounts("a")["PriorityClassNotFound"], "a running pod is not terminated for a version that cannot start")
		s.sendWithClasses(priorityClasses{newPriorityClass("gold", 6)}, other, late, newPod("plain"))
		s.advance(time.Minute)
		require.NotEqual(s, before, s.uid("a"))
		s.requirePriority("a", "gold", 6)
	})
}

// A class may come from a different source than its pods, which are reevaluated when it arrives.
func TestPriorityClassFromAnotherSource(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{"file", "http"}, func(s *testAgent) {
		a := podWithClass("a", "gold")
		classes := func(list ...*schedulingv1.PriorityClass) {
			s.sendSet(objects.Set{Source: "http", Objects: objects.Append(nil, list...)})
			s.advance(time.Minute)
		}
		s.send("file", a)
		require.Empty(s, s.running())
		classes(newPriorityClass("gold", 1000))
		s.requirePriority("a", "gold", 1000)
		before := s.uid("a")
		classes()
		s.send("file", editedPod(a, func(p *corev1.Pod) { p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "A", Value: "b"}} }))
		require.Equal(s, before, s.uid("a"))
		classes(newPriorityClass("gold", 6))
		require.NotEqual(s, before, s.uid("a"), "the replacement was only waiting for its class")
		s.requirePriority("a", "gold", 6)
	})
}

// Pods without a class or priority get the default class. Of two defaults the lower wins, and the other gets an event.
func TestDefaultPriority(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		explicit := editedPod(newPod("number"), func(p *corev1.Pod) { p.Spec.Priority = new(int32(3)) })
		gold := newPriorityClass("gold", 1000)
		s.sendWithClasses(priorityClasses{defaultClass("high", 70), defaultClass("low", 7), gold}, newPod("plain"), explicit, podWithClass("a", "gold"))
		require.Equal(s, []string{"a main", "number main", "plain main"}, s.running())
		s.requirePriority("plain", "low", 7)
		s.requirePriority("a", "gold", 1000)
		require.EqualValues(s, 3, *s.getPod("number").Spec.Priority)
		require.Empty(s, s.getPod("number").Spec.PriorityClassName)
		require.Equal(s, []string{"Duplicate /file/high: PriorityClass high is not the default: low also sets globalDefault and has the lowest value"}, s.events("high"))
		require.Empty(s, s.events("low"))
		s.sendWithClasses(priorityClasses{defaultClass("high", 70), gold}, newPod("plain"), explicit, podWithClass("a", "gold"), newPod("next"))
		s.requirePriority("plain", "low", 7)
		s.requirePriority("next", "high", 70)
		require.Len(s, s.events("high"), 1)

		// Stored classes apply until their source syncs.
		s.restart()
		require.Len(s, s.a.components.Objects.PriorityClasses(), 2)
		s.sendWithClasses(priorityClasses{gold}, newPod("plain"), explicit, podWithClass("a", "gold"), newPod("next"), newPod("last"))
		require.Nil(s, s.getPod("last").Spec.Priority)
		require.Len(s, s.a.components.Objects.PriorityClasses(), 1)
	})
}

// Pending pods are admitted by the current value of their class. A shutdown orders pods by their priority at creation.
func TestPriorityOrder(t *testing.T) {
	cpu := func(p *corev1.Pod) {
		p.Spec.TerminationGracePeriodSeconds = new(int64(1))
		p.Spec.Containers[0].Resources = podWithCPU("", "2").Spec.Containers[0].Resources
	}
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.limitToThreeCPUs()
		all := priorityClasses{newPriorityClass("gold", 1000), newPriorityClass("bronze", -1), defaultClass("usual", 7)}
		pods := []*corev1.Pod{podWithClass("a", "bronze", cpu), podWithClass("b", "", cpu), podWithClass("c", "gold", cpu)}
		s.sendWithClasses(all, pods...)
		require.Equal(s, []string{"c main"}, s.running())
		s.requirePriority("b", "usual", 7)
		s.sendWithClasses(all, pods[:2]...)
		s.advance(5 * time.Second)
		require.Equal(s, []string{"b main"}, s.running())
	})
	byPriority := shutdownGracePeriods(30*time.Second, 10*time.Second)
	withShutdown(t, byPriority, func(s *testAgent, logind *fakeLogind) {
		s.stop()
		s.cfg.ShutdownGracePeriod, s.cfg.ShutdownGracePeriodCriticalPods = nil, nil
		s.cfg.ShutdownGracePeriodByPodPriority = levelsAt(0, 10, 1000, 20)
		s.start()
		gold := editedPod(slowStoppingPod("gold", 0), func(p *corev1.Pod) { p.Spec.Priority, p.Spec.PriorityClassName = nil, "gold" })
		s.sendWithClasses(priorityClasses{newPriorityClass("gold", 1000)}, slowStoppingPod("plain", 0), gold)
		s.sendWithClasses(priorityClasses{newPriorityClass("gold", 1)}, slowStoppingPod("plain", 0), gold)
		logind.beginShutdown(0)
		s.settle()
		require.Equal(s, []int64{10}, s.stopTimeouts("plain"))
		require.Empty(s, s.stopTimeouts("gold"))
		s.advance(11 * time.Second)
		require.Equal(s, []int64{20}, s.stopTimeouts("gold"))
	})
}

// A pod adopted after state loss gets the priority of its class, and keeps running if the class is missing.
func TestPriorityAdopted(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		gold := priorityClasses{newPriorityClass("gold", 1000), newPriorityClass("gone", 5)}
		pods := []*corev1.Pod{podWithClass("a", "gold"), podWithClass("b", "gone")}
		s.sendWithClasses(gold, pods...)
		before := s.running()
		s.stop()
		s.loseState()
		s.start()
		s.sendWithClasses(gold[:1], pods...)
		s.advance(time.Minute)
		require.Equal(s, before, s.running())
		s.requirePriority("a", "gold", 1000)
		require.Nil(s, s.getPod("b").Spec.Priority)
		require.Empty(s, s.stopTimeouts(""))
	})
}
