package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func classOfValue(name string, value int32) *schedulingv1.PriorityClass {
	return &schedulingv1.PriorityClass{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{pod.SourceAnnotation: "file", pod.OriginAnnotation: "/file/" + name}},
		Value:      value,
	}
}

func defaultClass(name string, value int32) *schedulingv1.PriorityClass {
	c := classOfValue(name, value)
	c.GlobalDefault = true
	return c
}

func ofClass(name, class string, edits ...func(*corev1.Pod)) *corev1.Pod {
	p := newPod(name)
	p.Spec.PriorityClassName = class
	for _, edit := range edits {
		edit(p)
	}
	return p
}

// classed delivers pods and PriorityClasses of the manifest directory.
func (s *stage) classed(classes []*schedulingv1.PriorityClass, pods ...*corev1.Pod) {
	s.sendSet(objects.Set{Source: "file", Pods: pods, Objects: objects.Append(nil, classes...)})
}

// rank returns a pod's priority fields. The value is -1 if unset.
func (s *stage) rank(name string) (class string, value int32, policy corev1.PreemptionPolicy) {
	s.Helper()
	spec := s.shown(name).Spec
	if spec.Priority == nil {
		return spec.PriorityClassName, -1, ""
	}
	if spec.PreemptionPolicy == nil {
		return spec.PriorityClassName, *spec.Priority, ""
	}
	return spec.PriorityClassName, *spec.Priority, *spec.PreemptionPolicy
}

// ranks asserts a pod's priority class and value.
func (s *stage) ranks(name, class string, value int32) {
	s.Helper()
	gotClass, gotValue, policy := s.rank(name)
	require.Equal(s, class, gotClass, name)
	require.Equal(s, value, gotValue, name)
	require.Equal(s, corev1.PreemptLowerPriority, policy, name)
}

type priorityClasses = []*schedulingv1.PriorityClass

// A pod gets the priority of its class, waits if the class is missing, and keeps its priority when the class changes.
func TestPriorityClass(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		gold := classOfValue("gold", 1000)
		a, late := ofClass("a", "gold"), ofClass("late", "silver")
		wrong := ofClass("wrong", "gold", func(p *corev1.Pod) { p.Spec.Priority = new(int32(3)) })
		s.classed(priorityClasses{gold}, a, late, wrong, newPod("plain"))
		require.Equal(s, []string{"a main", "plain main"}, s.running())
		s.ranks("a", "gold", 1000)
		require.Nil(s, s.shown("plain").Spec.Priority)
		require.Equal(s, "PriorityClassNotFound", s.shown("late").Status.Reason)
		require.Equal(s, `cannot start Pod shop/late: spec.priorityClassName names PriorityClass "silver", which is not there; the pod starts when it is`, s.shown("late").Status.Message)
		require.Equal(s, 1, s.reasons("late")["PriorityClassNotFound"])
		require.Equal(s, "PriorityMismatch", s.shown("wrong").Status.Reason)
		require.Equal(s, 1, s.reasons("wrong")["PriorityMismatch"])

		silver := classOfValue("silver", 500)
		s.classed(priorityClasses{gold, silver}, a, late, wrong, newPod("plain"))
		require.Equal(s, []string{"a main", "late main", "plain main"}, s.running())
		s.ranks("late", "silver", 500)

		// Changing the value, adding a default or deleting the class recreates no pod.
		before := s.uid("a")
		same := func() {
			s.Helper()
			s.after(time.Minute)
			require.Equal(s, []string{"a main", "late main", "plain main"}, s.running())
			s.ranks("a", "gold", 1000)
			s.ranks("late", "silver", 500)
			require.Nil(s, s.shown("plain").Spec.Priority)
			require.Equal(s, before, s.uid("a"))
			require.Empty(s, s.graces(""))
		}
		s.classed(priorityClasses{classOfValue("gold", 5), defaultClass("usual", 7)}, a, late, wrong, newPod("plain"))
		same()
		s.classed(nil, a, late, newPod("plain"))
		same()
		s.restart()
		s.classed(nil, a, late, newPod("plain"))
		same()
		labelled := changed(a, func(p *corev1.Pod) { p.Labels = map[string]string{"x": "y"} })
		s.classed(nil, labelled, late, newPod("plain"))
		same()
		require.Equal(s, "y", s.shown("a").Labels["x"])

		// A recreated pod gets the current value.
		other := changed(labelled, func(p *corev1.Pod) { p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "A", Value: "b"}} })
		s.classed(nil, other, late, newPod("plain"))
		same()
		require.Equal(s, 1, s.reasons("a")["PriorityClassNotFound"], "a running pod is not terminated for a version that cannot start")
		s.classed(priorityClasses{classOfValue("gold", 6)}, other, late, newPod("plain"))
		s.after(time.Minute)
		require.NotEqual(s, before, s.uid("a"))
		s.ranks("a", "gold", 6)
	})
}

// A class may come from a different source than its pods, which are reevaluated when it arrives.
func TestPriorityClassElsewhere(t *testing.T) {
	onStage(t, fakecri.Options{}, []string{"file", "http"}, func(s *stage) {
		a := ofClass("a", "gold")
		classes := func(list ...*schedulingv1.PriorityClass) {
			s.sendSet(objects.Set{Source: "http", Objects: objects.Append(nil, list...)})
			s.after(time.Minute)
		}
		s.send("file", a)
		require.Empty(s, s.running())
		classes(classOfValue("gold", 1000))
		s.ranks("a", "gold", 1000)
		before := s.uid("a")
		classes()
		s.send("file", changed(a, func(p *corev1.Pod) { p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "A", Value: "b"}} }))
		require.Equal(s, before, s.uid("a"))
		classes(classOfValue("gold", 6))
		require.NotEqual(s, before, s.uid("a"), "the replacement was only waiting for its class")
		s.ranks("a", "gold", 6)
	})
}

// Pods without a class or priority get the default class. Of two defaults the lower wins, and the other gets an event.
func TestDefaultPriority(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		number := changed(newPod("number"), func(p *corev1.Pod) { p.Spec.Priority = new(int32(3)) })
		gold := classOfValue("gold", 1000)
		s.classed(priorityClasses{defaultClass("high", 70), defaultClass("low", 7), gold}, newPod("plain"), number, ofClass("a", "gold"))
		require.Equal(s, []string{"a main", "number main", "plain main"}, s.running())
		s.ranks("plain", "low", 7)
		s.ranks("a", "gold", 1000)
		require.EqualValues(s, 3, *s.shown("number").Spec.Priority)
		require.Empty(s, s.shown("number").Spec.PriorityClassName)
		require.Equal(s, []string{"Duplicate /file/high: PriorityClass high is not the default: globalDefault of low is set as well, and its value is the least"}, s.events("high"))
		require.Empty(s, s.events("low"))
		s.classed(priorityClasses{defaultClass("high", 70), gold}, newPod("plain"), number, ofClass("a", "gold"), newPod("next"))
		s.ranks("plain", "low", 7)
		s.ranks("next", "high", 70)
		require.Len(s, s.events("high"), 1)

		// Stored classes apply until their source delivers.
		s.restart()
		require.Len(s, s.a.components.Objects.PriorityClasses(), 2)
		s.classed(priorityClasses{gold}, newPod("plain"), number, ofClass("a", "gold"), newPod("next"), newPod("last"))
		require.Nil(s, s.shown("last").Spec.Priority)
		require.Len(s, s.a.components.Objects.PriorityClasses(), 1)
	})
}

// Pending pods are admitted by the current value of their class. A shutdown orders pods by their priority at creation.
func TestPriorityOrder(t *testing.T) {
	cpu := func(p *corev1.Pod) {
		p.Spec.TerminationGracePeriodSeconds = new(int64(1))
		p.Spec.Containers[0].Resources = asking("", "2").Spec.Containers[0].Resources
	}
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		s.threeCores()
		all := priorityClasses{classOfValue("gold", 1000), classOfValue("bronze", -1), defaultClass("usual", 7)}
		pods := []*corev1.Pod{ofClass("a", "bronze", cpu), ofClass("b", "", cpu), ofClass("c", "gold", cpu)}
		s.classed(all, pods...)
		require.Equal(s, []string{"c main"}, s.running())
		s.ranks("b", "usual", 7)
		s.classed(all, pods[:2]...)
		s.after(5 * time.Second)
		require.Equal(s, []string{"b main"}, s.running())
	})
	byPriority := periods(30*time.Second, 10*time.Second)
	onPower(t, byPriority, func(s *stage, power *fakePower) {
		s.stop()
		s.cfg.ShutdownGracePeriod, s.cfg.ShutdownGracePeriodCriticalPods = nil, nil
		s.cfg.ShutdownGracePeriodByPodPriority = levelsAt(0, 10, 1000, 20)
		s.start()
		gold := changed(stubborn("gold", 0), func(p *corev1.Pod) { p.Spec.Priority, p.Spec.PriorityClassName = nil, "gold" })
		s.classed(priorityClasses{classOfValue("gold", 1000)}, stubborn("plain", 0), gold)
		s.classed(priorityClasses{classOfValue("gold", 1)}, stubborn("plain", 0), gold)
		power.down(0)
		s.settle()
		require.Equal(s, []int64{10}, s.graces("plain"))
		require.Empty(s, s.graces("gold"))
		s.after(11 * time.Second)
		require.Equal(s, []int64{20}, s.graces("gold"))
	})
}

// A pod adopted without a record gets the priority of its class, and keeps running if the class is missing.
func TestPriorityAdopted(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		gold := priorityClasses{classOfValue("gold", 1000), classOfValue("gone", 5)}
		pods := []*corev1.Pod{ofClass("a", "gold"), ofClass("b", "gone")}
		s.classed(gold, pods...)
		before := s.running()
		s.stop()
		s.loseState()
		s.start()
		s.classed(gold[:1], pods...)
		s.after(time.Minute)
		require.Equal(s, before, s.running())
		s.ranks("a", "gold", 1000)
		require.Nil(s, s.shown("b").Spec.Priority)
		require.Empty(s, s.graces(""))
	})
}
