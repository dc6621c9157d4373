package admission

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"
)

func list(pairs ...string) corev1.ResourceList {
	out := corev1.ResourceList{}
	for i := 0; i < len(pairs); i += 2 {
		out[corev1.ResourceName(pairs[i])] = resource.MustParse(pairs[i+1])
	}
	return out
}

func newPod(name string, requests corev1.ResourceList, edits ...func(*corev1.Pod)) *corev1.Pod {
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: name, UID: types.UID(name)},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Resources: corev1.ResourceRequirements{Requests: requests}}}},
	}
	for _, edit := range edits {
		edit(p)
	}
	return p
}

func priority(n int32) func(*corev1.Pod) { return func(p *corev1.Pod) { p.Spec.Priority = &n } }

func limited(p *corev1.Pod) {
	p.Spec.Containers[0].Resources.Limits = p.Spec.Containers[0].Resources.Requests
}

func held(pods ...*corev1.Pod) []Holder {
	var out []Holder
	for _, p := range pods {
		out = append(out, NewHolder(p, false))
	}
	return out
}

var four = Node{
	Name: "edge", Labels: map[string]string{"disk": "ssd", "kubernetes.io/os": "linux", "cores": "4"}, MaxPods: 3,
	Allocatable: list("cpu", "4", "memory", "8Gi", "ephemeral-storage", "10Gi"),
}

func TestAdmit(t *testing.T) {
	selects := func(pairs map[string]string) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.NodeSelector = pairs }
	}
	requires := func(r corev1.NodeSelectorRequirement) func(*corev1.Pod) {
		return func(p *corev1.Pod) {
			p.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
				NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{r}}},
			}}}
		}
	}
	half := newPod("half", list("cpu", "2", "memory", "4Gi"))
	always := corev1.ContainerRestartPolicyAlways
	tests := []struct {
		name        string
		holders     []Holder
		p           *corev1.Pod
		reason      string
		message     string
		mayFitLater bool
	}{
		{"no requests", held(half, half), newPod("p", nil), "", "", false},
		{"it fits to the last byte", held(half), newPod("p", list("cpu", "2", "memory", "4Gi", "ephemeral-storage", "10Gi")), "", "", false},
		{"too much cpu beside the other", held(half), newPod("p", list("cpu", "2001m")), "OutOfcpu", "cannot start Pod n/p: cpu: requested 2001m, other pods hold 2 of 4; it starts when enough resources are free", true},
		{
			"two insufficient resources", held(half), newPod("p", list("memory", "5Gi", "cpu", "3")), "OutOfcpu",
			"cannot start Pod n/p: cpu: requested 3, other pods hold 2 of 4; memory: requested 5Gi, other pods hold 4.0 GiB of 8.0 GiB; it starts when enough resources are free", true,
		},
		{"more than allocatable", nil, newPod("p", list("memory", "9Gi")), "OutOfmemory", "cannot start Pod n/p: memory: requested 9Gi, the node has 8.0 GiB for pods", false},
		{"the disk", nil, newPod("p", list("ephemeral-storage", "11Gi")), "OutOfephemeral-storage", "cannot start Pod n/p: ephemeral-storage: requested 11Gi, the node has 10.0 GiB for pods", false},
		{"a node without huge pages", nil, newPod("p", list("hugepages-2Mi", "4Mi")), "OutOfhugepages-2Mi", "cannot start Pod n/p: hugepages-2Mi: requested 4Mi, the node has 0 B for pods", false},
		{"exceeds maxPods", held(half, newPod("b", nil), newPod("c", nil)), newPod("p", nil), "OutOfpods", "cannot start Pod n/p: the node has reached maxPods (3); it starts when another pod terminates", true},
		{"a resource that it does not request is overcommitted", held(newPod("a", list("memory", "20Gi"))), newPod("p", list("cpu", "1")), "", "", false},
		{
			"init containers count when they run", held(half), newPod("p", list("cpu", "1"), func(p *corev1.Pod) {
				p.Spec.InitContainers = []corev1.Container{
					{Name: "s", RestartPolicy: &always, Resources: corev1.ResourceRequirements{Requests: list("cpu", "500m")}},
					{Name: "i", Resources: corev1.ResourceRequirements{Requests: list("cpu", "1600m")}},
				}
			}), "OutOfcpu", "cannot start Pod n/p: cpu: requested 2100m, other pods hold 2 of 4; it starts when enough resources are free", true,
		},
		{
			"RuntimeClass overhead", held(half), newPod("p", list("cpu", "2"), func(p *corev1.Pod) { p.Spec.Overhead = list("cpu", "1m") }), "OutOfcpu",
			"cannot start Pod n/p: cpu: requested 2001m, other pods hold 2 of 4; it starts when enough resources are free", true,
		},
		{
			"the pod's own request over those of its containers", held(half), newPod("p", list("cpu", "1"), func(p *corev1.Pod) {
				p.Spec.Resources = &corev1.ResourceRequirements{Requests: list("cpu", "3")}
			}), "OutOfcpu", "cannot start Pod n/p: cpu: requested 3, other pods hold 2 of 4; it starts when enough resources are free", true,
		},
		{"a label that the node has", nil, newPod("p", nil, selects(map[string]string{"disk": "ssd"})), "", "", false},
		{
			"missing labels are reported before resources", nil, newPod("p", list("cpu", "9"), selects(map[string]string{"disk": "hdd", "gpu": "yes", "cores": "4"})), "NodeAffinity",
			"cannot start Pod n/p: spec.nodeSelector requires disk=hdd, gpu=yes, which node edge does not have; add labels with nodeLabels in the configuration", false,
		},
		{"a matching affinity", nil, newPod("p", nil, requires(corev1.NodeSelectorRequirement{Key: "cores", Operator: corev1.NodeSelectorOpGt, Values: []string{"3"}})), "", "", false},
		{
			"a mismatched affinity", nil, newPod("p", nil, requires(corev1.NodeSelectorRequirement{Key: "disk", Operator: corev1.NodeSelectorOpNotIn, Values: []string{"ssd"}})), "NodeAffinity",
			"cannot start Pod n/p: spec.affinity.nodeAffinity does not match the labels of node edge; add labels with nodeLabels in the configuration", false,
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := Admit(four, tt.holders, tt.p)
			if tt.reason == "" {
				require.Nil(t, r)
				return
			}
			require.Equal(t, &Rejection{Reason: tt.reason, Message: tt.message, MayFitLater: tt.mayFitLater}, r)
		})
	}
}

func TestVictims(t *testing.T) {
	node := four
	node.MaxPods = 10
	critical := newPod("critical", list("cpu", "2", "memory", "1Gi"), priority(2_000_000_000))
	free, some := newPod("free", nil), newPod("some", list("cpu", "1"))
	more, guaranteed := newPod("more", list("cpu", "2")), newPod("guaranteed", list("cpu", "2", "memory", "1Gi"), limited)
	with := func(h []Holder, more ...Holder) []Holder { return append(slices.Clip(h), more...) }
	tests := []struct {
		name    string
		node    Node
		holders []Holder
		p       *corev1.Pod
		want    []types.UID
	}{
		{"the lowest QoS class that suffices, but no pod without requests", node, held(free, guaranteed, more), critical, []types.UID{"more"}},
		{"one big one rather than two", node, held(some, newPod("other", list("cpu", "1")), more), critical, []types.UID{"more"}},
		{"two small pods of a lower QoS class", node, held(some, newPod("other", list("cpu", "1")), guaranteed), critical, []types.UID{"other", "some"}},
		{"a pod that is not critical", node, held(more, guaranteed), newPod("p", list("cpu", "2"), priority(1_999_999_999)), nil},
		{"preemptionPolicy Never", node, held(more, guaranteed), newPod("p", list("cpu", "2"), priority(2_000_000_000), func(p *corev1.Pod) {
			p.Spec.PreemptionPolicy = new(corev1.PreemptNever)
		}), nil},
		{"critical pods do not preempt each other", node, held(newPod("a", list("cpu", "3"), priority(2_000_000_000))), newPod("p", list("cpu", "2"), priority(2_000_001_000)), nil},
		{"no victims if preemption cannot help", node, held(newPod("a", list("cpu", "3"), priority(2_000_000_000)), some), critical, nil},
		{"a terminating pod frees enough", node, with(held(more), NewHolder(guaranteed, true)), critical, nil},
		{"a terminating pod frees a part", node, with(held(more, newPod("x", list("cpu", "500m"))), NewHolder(newPod("l", list("cpu", "1500m")), true)), critical, []types.UID{"x"}},
		{"the lowest priority within a class", node, held(newPod("a", list("cpu", "2"), priority(5)), newPod("b", list("cpu", "2"), priority(4))), critical, []types.UID{"b"}},
		{"maxPods is reached", four, held(free, more, newPod("cheap", nil)), newPod("critical", nil, priority(2_000_000_000)), []types.UID{"free"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := Victims(tt.node, tt.holders, tt.p)
			require.ElementsMatch(t, tt.want, got)
		})
	}
}

// The victims are sufficient and each is necessary. No admitted pod overcommits the node (INV-19).
func TestVictimsProperty(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		amounts := func(label string) corev1.ResourceList {
			return list("cpu", strconv.Itoa(rapid.IntRange(0, 3).Draw(t, label+" cpu")), "memory", fmt.Sprintf("%dGi", rapid.IntRange(0, 6).Draw(t, label+" memory")))
		}
		node := four
		node.MaxPods = rapid.IntRange(1, 6).Draw(t, "max")
		var holders []Holder
		for i := range rapid.IntRange(0, 6).Draw(t, "pods") {
			p := newPod(strconv.Itoa(i), amounts("pod"), priority(rapid.SampledFrom([]int32{-1, 0, 5, 2_000_000_000}).Draw(t, "priority")))
			if rapid.Bool().Draw(t, "limited") {
				limited(p)
			}
			holders = append(holders, NewHolder(p, rapid.Bool().Draw(t, "leaving")))
		}
		critical := newPod("critical", amounts("critical"), priority(2_000_001_000))
		victims := Victims(node, holders, critical)
		without := func(spared types.UID) []Holder {
			return slices.DeleteFunc(slices.Clone(holders), func(h Holder) bool {
				return h.Terminating || (h.UID != spared && slices.Contains(victims, h.UID))
			})
		}
		for _, uid := range victims {
			i := slices.IndexFunc(holders, func(h Holder) bool { return h.UID == uid })
			require.False(t, holders[i].Terminating)
			require.Less(t, holders[i].Priority, int32(2_000_000_000))
			require.NotNil(t, checkResources(node, without(uid), critical), "%s was preempted needlessly", uid)
		}
		if len(victims) > 0 {
			require.Nil(t, checkResources(node, without(""), critical))
		}
		if checkResources(node, holders, critical) == nil {
			require.LessOrEqual(t, len(holders)+1, node.MaxPods)
			require.Empty(t, victims)
		}
	})
}
