package admission

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

func priorityClass(name string, value int32, edits ...func(*schedulingv1.PriorityClass)) *schedulingv1.PriorityClass {
	c := &schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Value: value}
	for _, edit := range edits {
		edit(c)
	}
	return c
}

func byDefault(c *schedulingv1.PriorityClass) { c.GlobalDefault = true }

func never(c *schedulingv1.PriorityClass) { c.PreemptionPolicy = new(corev1.PreemptNever) }

// TestPrioritize: a pod gets what its class says, and waits where that is not known or
// not what it says itself.
func TestPrioritize(t *testing.T) {
	gold, polite, zero := priorityClass("gold", 1000), priorityClass("polite", -5, never), priorityClass("zero", 0)
	usual := priorityClass("usual", 7, byDefault, never)
	all := []*schedulingv1.PriorityClass{gold, polite, zero}
	withDefault := append([]*schedulingv1.PriorityClass{usual}, all...)
	for _, tt := range []struct {
		name, spec string
		classes    []*schedulingv1.PriorityClass
		want       string // the spec that comes of it
		reason     string
		why        string // what follows the beginning of the message
	}{
		{name: "no class and no default", spec: "{}", classes: all, want: "{}"},
		{name: "a number alone", spec: "{priority: 9}", classes: all, want: "{priority: 9}"},
		{name: "a class", spec: "{priorityClassName: gold}", classes: all, want: "{priorityClassName: gold, priority: 1000, preemptionPolicy: PreemptLowerPriority}"},
		{name: "one that ends nobody", spec: "{priorityClassName: polite}", classes: all, want: "{priorityClassName: polite, priority: -5, preemptionPolicy: Never}"},
		{name: "one of nothing", spec: "{priorityClassName: zero}", classes: withDefault, want: "{priorityClassName: zero, priority: 0, preemptionPolicy: PreemptLowerPriority}"},
		{name: "the default", spec: "{}", classes: withDefault, want: "{priorityClassName: usual, priority: 7, preemptionPolicy: Never}"},
		{name: "a number counts before the default", spec: "{priority: 9}", classes: withDefault, want: "{priority: 9}"},
		{name: "a policy counts before the default", spec: "{preemptionPolicy: PreemptLowerPriority}", classes: withDefault, want: "{priority: 7, preemptionPolicy: PreemptLowerPriority}"},
		{name: "a class of the system", spec: "{priorityClassName: system-node-critical}", want: "{priorityClassName: system-node-critical, priority: 2000001000, preemptionPolicy: PreemptLowerPriority}"},
		{name: "the other one, with a document", spec: "{priorityClassName: system-cluster-critical}", classes: []*schedulingv1.PriorityClass{priorityClass("system-cluster-critical", 2_000_000_000, never)}, want: "{priorityClassName: system-cluster-critical, priority: 2000000000, preemptionPolicy: Never}"},
		{name: "what a server has filled in", spec: "{priorityClassName: gold, priority: 1000, preemptionPolicy: PreemptLowerPriority}", classes: all, want: "{priorityClassName: gold, priority: 1000, preemptionPolicy: PreemptLowerPriority}"},
		{name: "no such class", spec: "{priorityClassName: silver}", classes: withDefault, reason: "PriorityClassNotFound", why: `spec.priorityClassName names PriorityClass "silver", which is not there; the pod starts when it is`},
		{name: "no such class, and a number", spec: "{priorityClassName: silver, priority: 3}", classes: all, reason: "PriorityClassNotFound", why: `spec.priorityClassName names PriorityClass "silver", which is not there; the pod starts when it is`},
		{name: "another number", spec: "{priorityClassName: gold, priority: 3}", classes: all, reason: "PriorityMismatch", why: `spec.priority is 3, and PriorityClass "gold" says 1000; leave it out of the pod`},
		{name: "zero is another number", spec: "{priorityClassName: gold, priority: 0}", classes: all, reason: "PriorityMismatch", why: `spec.priority is 0, and PriorityClass "gold" says 1000; leave it out of the pod`},
		{name: "another number than that of the system", spec: "{priorityClassName: system-node-critical, priority: 3}", reason: "PriorityMismatch", why: `spec.priority is 3, and PriorityClass "system-node-critical" says 2000001000; leave it out of the pod`},
		{name: "another policy", spec: "{priorityClassName: gold, preemptionPolicy: Never}", classes: all, reason: "PriorityMismatch", why: `spec.preemptionPolicy is Never, and PriorityClass "gold" says PreemptLowerPriority; leave it out of the pod`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newPod("p", nil)
			require.NoError(t, yaml.UnmarshalStrict([]byte(tt.spec), &p.Spec))
			before := p.DeepCopy()
			got, r := Prioritize(p, tt.classes)
			require.Equal(t, before, p, "it is not changed")
			if tt.reason != "" {
				require.Equal(t, &Refusal{Reason: tt.reason, Message: "cannot start Pod n/p: " + tt.why}, r)
				require.Same(t, p, got)
				return
			}
			require.Nil(t, r)
			want := newPod("p", nil)
			require.NoError(t, yaml.UnmarshalStrict([]byte(tt.want), &want.Spec))
			require.Equal(t, want, got)
			again, r := Prioritize(got, tt.classes)
			require.Nil(t, r)
			require.Equal(t, got, again)
		})
	}
}

// TestDefault: of several classes that are to be the default the least one is, and names
// break ties.
func TestDefault(t *testing.T) {
	a, b, c, d := priorityClass("a", 5, byDefault), priorityClass("b", 3, byDefault), priorityClass("c", 3, byDefault), priorityClass("d", 1)
	first, others := Default([]*schedulingv1.PriorityClass{d, c, a, b})
	require.Same(t, b, first)
	require.Equal(t, []*schedulingv1.PriorityClass{c, a}, others)
	first, others = Default([]*schedulingv1.PriorityClass{d})
	require.Nil(t, first)
	require.Empty(t, others)
}
