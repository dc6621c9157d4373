package admission

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"
)

func resourceList(pairs ...string) corev1.ResourceList {
	out := corev1.ResourceList{}
	for i := 0; i < len(pairs); i += 2 {
		out[corev1.ResourceName(pairs[i])] = resource.MustParse(pairs[i+1])
	}
	return out
}

func newPod(name string, requests corev1.ResourceList, edits ...func(*corev1.Pod)) *corev1.Pod {
	p := &corev1.Pod{
		Namespace: "n", Name: name, UID: types.UID(name),
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Resources: corev1.ResourceRequirements{Requests: requests}}}},
	}
	for _, edit := range edits {
		edit(p)
	}
	return p
}

func priority(n int32) func(*corev1.Pod) { return func(p *corev1.Pod) { p.Spec.Priority = &n } }

func withEqualLimits(p *corev1.Pod) {
	p.Spec.Containers[0].Resources.Limits = p.Spec.Containers[0].Resources.Requests
}

func admittedPods(pods ...*corev1.Pod) []AdmittedPod {
	var out []AdmittedPod
	for _, p := range pods {
		out = append(out, NewAdmittedPod(p, false))
	}
	return out
}

var fourCPUNode = Node{
	Name: "edge", Labels: map[string]string{"disk": "ssd", "kubernetes.io/os": "linux", "cores": "4"}, MaxPods: 3,
	Allocatable: resourceList("cpu", "4", "memory", "8Gi", "ephemeral-storage", "10Gi"),
}

func TestAdmit(t *testing.T) {
	withNodeSelector := func(pairs map[string]string) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.NodeSelector = pairs }
	}
	withAffinity := func(r corev1.NodeSelectorRequirement) func(*corev1.Pod) {
		return func(p *corev1.Pod) {
			p.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
				NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{r}}},
			}}}
		}
	}
	halfNodePod := newPod("half", resourceList("cpu", "2", "memory", "4Gi"))
	always := corev1.ContainerRestartPolicyAlways
	tests := []struct {
		name        string
		admitted    []AdmittedPod
		p           *corev1.Pod
		reason      string
		message     string
		mayFitLater bool
	}{
		{"no requests", admittedPods(halfNodePod, halfNodePod), newPod("p", nil), "", "", false},
		{"exact fit", admittedPods(halfNodePod), newPod("p", resourceList("cpu", "2", "memory", "4Gi", "ephemeral-storage", "10Gi")), "", "", false},
		{"insufficient CPU with an existing pod", admittedPods(halfNodePod), newPod("p", resourceList("cpu", "2001m")), "OutOfcpu", "cpu: requested 2001m, other pods hold 2 of 4; it starts when enough resources are free", true},
		{
			"two insufficient resources", admittedPods(halfNodePod), newPod("p", resourceList("memory", "5Gi", "cpu", "3")), "OutOfcpu",
			"cpu: requested 3, other pods hold 2 of 4; memory: requested 5Gi, other pods hold 4.0 GiB of 8.0 GiB; it starts when enough resources are free", true,
		},
		{"more than allocatable", nil, newPod("p", resourceList("memory", "9Gi")), "OutOfmemory", "memory: requested 9Gi, the node has 8.0 GiB for pods", false},
		{"insufficient ephemeral storage", nil, newPod("p", resourceList("ephemeral-storage", "11Gi")), "OutOfephemeral-storage", "ephemeral-storage: requested 11Gi, the node has 10.0 GiB for pods", false},
		{"a node without huge pages", nil, newPod("p", resourceList("hugepages-2Mi", "4Mi")), "OutOfhugepages-2Mi", "hugepages-2Mi: requested 4Mi, the node has 0 B for pods", false},
		{"exceeds maxPods", admittedPods(halfNodePod, newPod("b", nil), newPod("c", nil)), newPod("p", nil), "OutOfpods", "the node has reached maxPods (3); it starts when another pod terminates", true},
		{"a resource that it does not request is overcommitted", admittedPods(newPod("a", resourceList("memory", "20Gi"))), newPod("p", resourceList("cpu", "1")), "", "", false},
		{
			"init containers count when they run", admittedPods(halfNodePod), newPod("p", resourceList("cpu", "1"), func(p *corev1.Pod) {
				p.Spec.InitContainers = []corev1.Container{
					{Name: "s", RestartPolicy: &always, Resources: corev1.ResourceRequirements{Requests: resourceList("cpu", "500m")}},
					{Name: "i", Resources: corev1.ResourceRequirements{Requests: resourceList("cpu", "1600m")}},
				}
			}), "OutOfcpu", "cpu: requested 2100m, other pods hold 2 of 4; it starts when enough resources are free", true,
		},
		{
			"RuntimeClass overhead", admittedPods(halfNodePod), newPod("p", resourceList("cpu", "2"), func(p *corev1.Pod) { p.Spec.Overhead = resourceList("cpu", "1m") }), "OutOfcpu",
			"cpu: requested 2001m, other pods hold 2 of 4; it starts when enough resources are free", true,
		},
		{
			"pod-level requests override container requests", admittedPods(halfNodePod), newPod("p", resourceList("cpu", "1"), func(p *corev1.Pod) {
				p.Spec.Resources = &corev1.ResourceRequirements{Requests: resourceList("cpu", "3")}
			}), "OutOfcpu", "cpu: requested 3, other pods hold 2 of 4; it starts when enough resources are free", true,
		},
		{"a label that the node has", nil, newPod("p", nil, withNodeSelector(map[string]string{"disk": "ssd"})), "", "", false},
		{
			"missing labels are reported before resources", nil, newPod("p", resourceList("cpu", "9"), withNodeSelector(map[string]string{"disk": "hdd", "gpu": "yes", "cores": "4"})), "NodeAffinity",
			"spec.nodeSelector requires disk=hdd, gpu=yes, which node edge does not have; add labels with nodeLabels in the configuration", false,
		},
		{"a matching affinity", nil, newPod("p", nil, withAffinity(corev1.NodeSelectorRequirement{Key: "cores", Operator: corev1.NodeSelectorOpGt, Values: []string{"3"}})), "", "", false},
		{
			"a mismatched affinity", nil, newPod("p", nil, withAffinity(corev1.NodeSelectorRequirement{Key: "disk", Operator: corev1.NodeSelectorOpNotIn, Values: []string{"ssd"}})), "NodeAffinity",
			"spec.affinity.nodeAffinity does not match the labels of node edge; add labels with nodeLabels in the configuration", false,
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := Admit(fourCPUNode, tt.admitted, tt.p)
			if tt.reason == "" {
				require.Nil(t, r)
				return
			}
			require.Equal(t, &Rejection{Reason: tt.reason, Message: tt.message, MayFitLater: tt.mayFitLater}, r)
		})
	}
}

func TestVictims(t *testing.T) {
	node := fourCPUNode
	node.MaxPods = 10
	critical := newPod("critical", resourceList("cpu", "2", "memory", "1Gi"), priority(2_000_000_000))
	bestEffort, oneCPU := newPod("best-effort-b", nil), newPod("small-b", resourceList("cpu", "1"))
	twoCPUs, guaranteed := newPod("large", resourceList("cpu", "2")), newPod("guaranteed", resourceList("cpu", "2", "memory", "1Gi"), withEqualLimits)
	appendPods := func(h []AdmittedPod, extra ...AdmittedPod) []AdmittedPod { return append(slices.Clip(h), extra...) }
	tests := []struct {
		name     string
		node     Node
		admitted []AdmittedPod
		p        *corev1.Pod
		want     []types.UID
	}{
		{"the lowest QoS class that suffices, but no pod without requests", node, admittedPods(bestEffort, guaranteed, twoCPUs), critical, []types.UID{"large"}},
		{"one large victim rather than two small ones", node, admittedPods(oneCPU, newPod("small-a", resourceList("cpu", "1")), twoCPUs), critical, []types.UID{"large"}},
		{"two small pods of a lower QoS class", node, admittedPods(oneCPU, newPod("small-a", resourceList("cpu", "1")), guaranteed), critical, []types.UID{"small-a", "small-b"}},
		{"a pod that is not critical", node, admittedPods(twoCPUs, guaranteed), newPod("p", resourceList("cpu", "2"), priority(1_999_999_999)), nil},
		{"preemptionPolicy Never", node, admittedPods(twoCPUs, guaranteed), newPod("p", resourceList("cpu", "2"), priority(2_000_000_000), func(p *corev1.Pod) {
			p.Spec.PreemptionPolicy = new(corev1.PreemptNever)
		}), nil},
		{"critical pods do not preempt each other", node, admittedPods(newPod("a", resourceList("cpu", "3"), priority(2_000_000_000))), newPod("p", resourceList("cpu", "2"), priority(2_000_001_000)), nil},
		{"no victims if preemption cannot help", node, admittedPods(newPod("a", resourceList("cpu", "3"), priority(2_000_000_000)), oneCPU), critical, nil},
		{"a terminating pod frees enough", node, appendPods(admittedPods(twoCPUs), NewAdmittedPod(guaranteed, true)), critical, nil},
		{"a terminating pod frees a part", node, appendPods(admittedPods(twoCPUs, newPod("x", resourceList("cpu", "500m"))), NewAdmittedPod(newPod("l", resourceList("cpu", "1500m")), true)), critical, []types.UID{"x"}},
		{"the lowest priority within a class", node, admittedPods(newPod("a", resourceList("cpu", "2"), priority(5)), newPod("b", resourceList("cpu", "2"), priority(4))), critical, []types.UID{"b"}},
		{"maxPods is reached", fourCPUNode, admittedPods(bestEffort, twoCPUs, newPod("best-effort-a", nil)), newPod("critical", nil, priority(2_000_000_000)), []types.UID{"best-effort-b"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := PreemptionVictims(tt.node, tt.admitted, tt.p)
			require.ElementsMatch(t, tt.want, got)
		})
	}
}

// The victims are sufficient and each is necessary. No admitted pod overcommits the node (INV-19).
func TestVictimsProperty(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		drawRequests := func(label string) corev1.ResourceList {
			return resourceList("cpu", strconv.Itoa(rapid.IntRange(0, 3).Draw(t, label+" cpu")), "memory", fmt.Sprintf("%dGi", rapid.IntRange(0, 6).Draw(t, label+" memory")))
		}
		node := fourCPUNode
		node.MaxPods = rapid.IntRange(1, 6).Draw(t, "max")
		var admitted []AdmittedPod
		for i := range rapid.IntRange(0, 6).Draw(t, "pods") {
			p := newPod(strconv.Itoa(i), drawRequests("pod"), priority(rapid.SampledFrom([]int32{-1, 0, 5, 2_000_000_000}).Draw(t, "priority")))
			if rapid.Bool().Draw(t, "limited") {
				withEqualLimits(p)
			}
			admitted = append(admitted, NewAdmittedPod(p, rapid.Bool().Draw(t, "terminating")))
		}
		critical := newPod("critical", drawRequests("critical"), priority(2_000_001_000))
		victims := PreemptionVictims(node, admitted, critical)
		survivors := func(spared types.UID) []AdmittedPod {
			return slices.DeleteFunc(slices.Clone(admitted), func(h AdmittedPod) bool {
				return h.Terminating || (h.UID != spared && slices.Contains(victims, h.UID))
			})
		}
		for _, uid := range victims {
			i := slices.IndexFunc(admitted, func(h AdmittedPod) bool { return h.UID == uid })
			require.False(t, admitted[i].Terminating)
			require.Less(t, admitted[i].Priority, int32(2_000_000_000))
			require.NotNil(t, checkResources(node, survivors(uid), critical), "%s was preempted needlessly", uid)
		}
		if len(victims) > 0 {
			require.Nil(t, checkResources(node, survivors(""), critical))
		}
		if checkResources(node, admitted, critical) == nil {
			require.LessOrEqual(t, len(admitted)+1, node.MaxPods)
			require.Empty(t, victims)
		}
	})
}
