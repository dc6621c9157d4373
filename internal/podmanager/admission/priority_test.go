package admission

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
)

func priorityClass(name string, value int32, edits ...func(*schedulingv1.PriorityClass)) *schedulingv1.PriorityClass {
	c := &schedulingv1.PriorityClass{Name: name, Value: value}
	for _, edit := range edits {
		edit(c)
	}
	return c
}

func asGlobalDefault(c *schedulingv1.PriorityClass) { c.GlobalDefault = true }

func withPreemptNever(c *schedulingv1.PriorityClass) { c.PreemptionPolicy = new(corev1.PreemptNever) }

// A pod gets the values of its PriorityClass. It waits if the class is missing or contradicts its spec.
func TestResolvePriority(t *testing.T) {
	gold, nonPreempting, zero := priorityClass("gold", 1000), priorityClass("polite", -5, withPreemptNever), priorityClass("zero", 0)
	defaultClass := priorityClass("usual", 7, asGlobalDefault, withPreemptNever)
	all := []*schedulingv1.PriorityClass{gold, nonPreempting, zero}
	withDefault := append([]*schedulingv1.PriorityClass{defaultClass}, all...)
	for _, tt := range []struct {
		name, spec string
		classes    []*schedulingv1.PriorityClass
		want       string // the resulting spec
		reason     string
		message    string // the message without its prefix
	}{
		{name: "no class and no default", spec: "{}", classes: all, want: "{}"},
		{name: "only spec.priority", spec: "{priority: 9}", classes: all, want: "{priority: 9}"},
		{name: "a class", spec: "{priorityClassName: gold}", classes: all, want: "{priorityClassName: gold, priority: 1000, preemptionPolicy: PreemptLowerPriority}"},
		{name: "a non-preempting class", spec: "{priorityClassName: polite}", classes: all, want: "{priorityClassName: polite, priority: -5, preemptionPolicy: Never}"},
		{name: "a class with the value 0", spec: "{priorityClassName: zero}", classes: withDefault, want: "{priorityClassName: zero, priority: 0, preemptionPolicy: PreemptLowerPriority}"},
		{name: "the default", spec: "{}", classes: withDefault, want: "{priorityClassName: usual, priority: 7, preemptionPolicy: Never}"},
		{name: "spec.priority overrides the default", spec: "{priority: 9}", classes: withDefault, want: "{priority: 9}"},
		{name: "spec.preemptionPolicy overrides the default", spec: "{preemptionPolicy: PreemptLowerPriority}", classes: withDefault, want: "{priority: 7, preemptionPolicy: PreemptLowerPriority}"},
		{name: "a system class", spec: "{priorityClassName: system-node-critical}", want: "{priorityClassName: system-node-critical, priority: 2000001000, preemptionPolicy: PreemptLowerPriority}"},
		{name: "a system class with a manifest", spec: "{priorityClassName: system-cluster-critical}", classes: []*schedulingv1.PriorityClass{priorityClass("system-cluster-critical", 2_000_000_000, withPreemptNever)}, want: "{priorityClassName: system-cluster-critical, priority: 2000000000, preemptionPolicy: Never}"},
		{name: "already resolved by an API server", spec: "{priorityClassName: gold, priority: 1000, preemptionPolicy: PreemptLowerPriority}", classes: all, want: "{priorityClassName: gold, priority: 1000, preemptionPolicy: PreemptLowerPriority}"},
		{name: "no such class", spec: "{priorityClassName: silver}", classes: withDefault, reason: "PriorityClassNotFound", message: `spec.priorityClassName: PriorityClass "silver" not found; the pod starts when it is created`},
		{name: "no such class, with spec.priority", spec: "{priorityClassName: silver, priority: 3}", classes: all, reason: "PriorityClassNotFound", message: `spec.priorityClassName: PriorityClass "silver" not found; the pod starts when it is created`},
		{name: "priority mismatch", spec: "{priorityClassName: gold, priority: 3}", classes: all, reason: "PriorityMismatch", message: `spec.priority is 3, but PriorityClass "gold" has 1000; remove the field from the pod`},
		{name: "an explicit zero is a mismatch", spec: "{priorityClassName: gold, priority: 0}", classes: all, reason: "PriorityMismatch", message: `spec.priority is 0, but PriorityClass "gold" has 1000; remove the field from the pod`},
		{name: "mismatch with a system class", spec: "{priorityClassName: system-node-critical, priority: 3}", reason: "PriorityMismatch", message: `spec.priority is 3, but PriorityClass "system-node-critical" has 2000001000; remove the field from the pod`},
		{name: "another policy", spec: "{priorityClassName: gold, preemptionPolicy: Never}", classes: all, reason: "PriorityMismatch", message: `spec.preemptionPolicy is Never, but PriorityClass "gold" has PreemptLowerPriority; remove the field from the pod`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newPod("p", nil)
			require.NoError(t, yaml.UnmarshalStrict([]byte(tt.spec), &p.Spec))
			before := p.DeepCopy()
			got, r := ResolvePriority(p, tt.classes)
			require.Equal(t, before, p, "the input must not be modified")
			if tt.reason != "" {
				want := &Rejection{Reason: tt.reason, Message: tt.message}
				if tt.reason == ReasonNoClass {
					want.Awaited = pod.Awaited{Kind: "PriorityClass", Name: p.Spec.PriorityClassName}
				}
				require.Equal(t, want, r)
				require.Same(t, p, got)
				return
			}
			require.Nil(t, r)
			want := newPod("p", nil)
			require.NoError(t, yaml.UnmarshalStrict([]byte(tt.want), &want.Spec))
			require.Equal(t, want, got)
			again, r := ResolvePriority(got, tt.classes)
			require.Nil(t, r)
			require.Equal(t, got, again)
		})
	}
}

// Among several default classes, the lowest value wins, and names break ties.
func TestDefaultPriorityClass(t *testing.T) {
	a, b, c, d := priorityClass("a", 5, asGlobalDefault), priorityClass("b", 3, asGlobalDefault), priorityClass("c", 3, asGlobalDefault), priorityClass("d", 1)
	first, others := DefaultPriorityClass([]*schedulingv1.PriorityClass{d, c, a, b})
	require.Same(t, b, first)
	require.Equal(t, []*schedulingv1.PriorityClass{c, a}, others)
	first, others = DefaultPriorityClass([]*schedulingv1.PriorityClass{d})
	require.Nil(t, first)
	require.Empty(t, others)
}
