package admission

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// TestAdmitAffinityCases covers the kubelet's admission cases for node selectors and affinity.
func TestAdmitAffinityCases(t *testing.T) {
	node := Node{Name: "edge", MaxPods: 9, Labels: map[string]string{
		"disk": "ssd", "cores": "4", "kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64", "kubernetes.io/hostname": "edge",
	}}
	const affinityMismatch = "spec.affinity.nodeAffinity does not match the labels of node edge; add labels with nodeLabels in the configuration"
	required := func(terms string) string {
		return "affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [" + terms + "]}}}"
	}
	for _, tt := range []struct {
		name, spec string
		reason     string // empty if the pod is admitted
		message    string // the message without its prefix
	}{
		{name: "no constraints", spec: "{}"},
		{name: "this node by its name", spec: "nodeName: edge"},
		{name: "matching OS", spec: "nodeSelector: {kubernetes.io/os: linux}"},
		{name: "another OS", spec: "nodeSelector: {kubernetes.io/os: windows}", reason: "PodOSSelectorNodeLabelDoesNotMatch", message: "spec.nodeSelector requires kubernetes.io/os=windows, which node edge does not have"},
		{name: "another OS and a missing label", spec: "nodeSelector: {kubernetes.io/os: windows, gpu: a}", reason: "PodOSSelectorNodeLabelDoesNotMatch", message: "spec.nodeSelector requires gpu=a, kubernetes.io/os=windows, which node edge does not have"},
		{name: "empty OS", spec: `nodeSelector: {kubernetes.io/os: ""}`, reason: "PodOSSelectorNodeLabelDoesNotMatch", message: "spec.nodeSelector requires kubernetes.io/os=, which node edge does not have"},
		{name: "another architecture", spec: "nodeSelector: {kubernetes.io/arch: arm64}", reason: "NodeAffinity", message: "spec.nodeSelector requires kubernetes.io/arch=arm64, which node edge does not have"},
		{name: "another node by its label", spec: "nodeSelector: {kubernetes.io/hostname: b}", reason: "NodeAffinity", message: "spec.nodeSelector requires kubernetes.io/hostname=b, which node edge does not have"},
		{name: "all labels", spec: `nodeSelector: {disk: ssd, cores: "4"}`},
		{name: "one of two labels", spec: "nodeSelector: {disk: ssd, gpu: a}", reason: "NodeAffinity", message: "spec.nodeSelector requires gpu=a, which node edge does not have; add labels with nodeLabels in the configuration"},
		{name: "another value", spec: "nodeSelector: {disk: SSD}", reason: "NodeAffinity", message: "spec.nodeSelector requires disk=SSD, which node edge does not have; add labels with nodeLabels in the configuration"},

		{name: "In matches", spec: required("{matchExpressions: [{key: disk, operator: In, values: [hdd, ssd]}]}")},
		{name: "In does not match", spec: required("{matchExpressions: [{key: disk, operator: In, values: [hdd, nvme]}]}"), reason: "NodeAffinity", message: affinityMismatch},
		{name: "NotIn", spec: required("{matchExpressions: [{key: disk, operator: NotIn, values: [hdd]}]}")},
		{name: "NotIn with a missing label", spec: required("{matchExpressions: [{key: gpu, operator: NotIn, values: [a]}]}")},
		{name: "Exists", spec: required("{matchExpressions: [{key: disk, operator: Exists}]}")},
		{name: "Exists with a missing label", spec: required("{matchExpressions: [{key: gpu, operator: Exists}]}"), reason: "NodeAffinity", message: affinityMismatch},
		{name: "DoesNotExist", spec: required("{matchExpressions: [{key: gpu, operator: DoesNotExist}]}")},
		{name: "DoesNotExist with an existing label", spec: required("{matchExpressions: [{key: disk, operator: DoesNotExist}]}"), reason: "NodeAffinity", message: affinityMismatch},
		{name: "Gt", spec: required(`{matchExpressions: [{key: cores, operator: Gt, values: ["3"]}]}`)},
		{name: "Gt with an equal value", spec: required(`{matchExpressions: [{key: cores, operator: Gt, values: ["4"]}]}`), reason: "NodeAffinity", message: affinityMismatch},
		{name: "Lt", spec: required(`{matchExpressions: [{key: cores, operator: Lt, values: ["5"]}]}`)},
		{name: "Lt with a non-numeric value", spec: required(`{matchExpressions: [{key: disk, operator: Lt, values: ["5"]}]}`), reason: "NodeAffinity", message: affinityMismatch},
		{name: "all expressions of a term must match", spec: required("{matchExpressions: [{key: disk, operator: Exists}, {key: gpu, operator: Exists}]}"), reason: "NodeAffinity", message: affinityMismatch},
		{name: "one of two terms", spec: required("{matchExpressions: [{key: gpu, operator: Exists}]}, {matchExpressions: [{key: disk, operator: Exists}]}")},
		{name: "an empty term", spec: required("{}"), reason: "NodeAffinity", message: affinityMismatch},
		{name: "no term", spec: required(""), reason: "NodeAffinity", message: affinityMismatch},
		{name: "this node as a field", spec: required("{matchFields: [{key: metadata.name, operator: In, values: [edge]}]}")},
		{name: "another node as a field", spec: required("{matchFields: [{key: metadata.name, operator: In, values: [b]}]}"), reason: "NodeAffinity", message: affinityMismatch},
		{name: "field and label", spec: required("{matchFields: [{key: metadata.name, operator: In, values: [edge]}], matchExpressions: [{key: gpu, operator: Exists}]}"), reason: "NodeAffinity", message: affinityMismatch},
		{name: "a label but not the affinity", spec: "nodeSelector: {disk: ssd}\n" + required("{matchExpressions: [{key: gpu, operator: Exists}]}"), reason: "NodeAffinity", message: affinityMismatch},
		{name: "the affinity but not a label", spec: "nodeSelector: {gpu: a}\n" + required("{matchExpressions: [{key: disk, operator: Exists}]}"), reason: "NodeAffinity", message: "spec.nodeSelector requires gpu=a, which node edge does not have; add labels with nodeLabels in the configuration"},
		{
			name: "an unknown operator", spec: required("{matchExpressions: [{key: disk, operator: Like, values: [s]}]}"), reason: "NodeAffinity",
			message: `spec.affinity.nodeAffinity is invalid: nodeSelectorTerms[0].matchExpressions[0].operator: Unsupported value: "Like": supported values: "In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"`,
		},

		{name: "preferred affinity", spec: "affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {matchExpressions: [{key: gpu, operator: Exists}]}}]}}"},
		{name: "pod anti-affinity", spec: "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]}}"},
		{name: "tolerations", spec: "tolerations: [{key: gpu, operator: Exists, effect: NoExecute}]"}, // there are no taints
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newPod("p", nil)
			require.NoError(t, yaml.UnmarshalStrict([]byte(tt.spec), &p.Spec))
			r := Admit(node, nil, p)
			if tt.reason == "" {
				require.Nil(t, r)
				return
			}
			require.Equal(t, &Rejection{Reason: tt.reason, Message: tt.message}, r)
		})
	}
}

// TestAdmitResourceCases covers the kubelet's admission cases for resources (INV-20).
func TestAdmitResourceCases(t *testing.T) {
	always := corev1.ContainerRestartPolicyAlways
	withInitContainers := func(init ...corev1.Container) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.InitContainers = init }
	}
	requesting := func(name string, pairs ...string) corev1.Container {
		return corev1.Container{Name: name, Resources: corev1.ResourceRequirements{Requests: resourceList(pairs...)}}
	}
	sidecar := func(name string, pairs ...string) corev1.Container {
		c := requesting(name, pairs...)
		c.RestartPolicy = &always
		return c
	}
	withSecondContainer := func(pairs ...string) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.Containers = append(p.Spec.Containers, requesting("d", pairs...)) }
	}
	node := Node{Name: "edge", MaxPods: 4, Allocatable: resourceList("cpu", "10", "memory", "20Gi", "ephemeral-storage", "5Gi", "hugepages-2Mi", "8Mi")}
	fullNodePod := newPod("full", resourceList("cpu", "10", "memory", "20Gi", "ephemeral-storage", "5Gi", "hugepages-2Mi", "8Mi"))
	fiveCPUPod := newPod("five", resourceList("cpu", "5", "memory", "5Gi"))
	for _, tt := range []struct {
		name        string
		existing    []*corev1.Pod
		p           *corev1.Pod
		reason      string
		mayFitLater bool
	}{
		{"no requests on a full node", []*corev1.Pod{fullNodePod}, newPod("p", nil), "", false},
		{"zero requests on a full node", []*corev1.Pod{fullNodePod}, newPod("p", resourceList("cpu", "0", "memory", "0", "hugepages-2Mi", "0")), "", false},
		{"small requests on a full node", []*corev1.Pod{fullNodePod}, newPod("p", resourceList("cpu", "1m", "memory", "1", "ephemeral-storage", "1")), "OutOfcpu", true},
		{"memory on a full node", []*corev1.Pod{fullNodePod}, newPod("p", resourceList("memory", "1")), "OutOfmemory", true},
		{"ephemeral storage on a full node", []*corev1.Pod{fullNodePod}, newPod("p", resourceList("ephemeral-storage", "1")), "OutOfephemeral-storage", true},
		{"huge pages on a full node", []*corev1.Pod{fullNodePod}, newPod("p", resourceList("hugepages-2Mi", "2Mi")), "OutOfhugepages-2Mi", true},
		{"huge pages that are free", []*corev1.Pod{fiveCPUPod}, newPod("p", resourceList("hugepages-2Mi", "8Mi")), "", false},
		{"an unavailable huge page size", nil, newPod("p", resourceList("hugepages-1Gi", "1Gi")), "OutOfhugepages-1Gi", false},
		{"an unavailable extended resource", nil, newPod("p", resourceList("example.com/gpu", "1")), "OutOfexample.com/gpu", false},
		{"exact fit", []*corev1.Pod{fiveCPUPod}, newPod("p", resourceList("cpu", "5", "memory", "15Gi")), "", false},
		{"one byte over the free memory", []*corev1.Pod{fiveCPUPod}, newPod("p", resourceList("cpu", "5", "memory", "16106127361")), "OutOfmemory", true},
		{"summed container requests fit", []*corev1.Pod{fiveCPUPod}, newPod("p", resourceList("cpu", "3"), withSecondContainer("cpu", "2")), "", false},
		{"summed container requests do not fit", []*corev1.Pod{fiveCPUPod}, newPod("p", resourceList("cpu", "3"), withSecondContainer("cpu", "2001m")), "OutOfcpu", true},
		{"an init container requests less than the containers", []*corev1.Pod{fiveCPUPod}, newPod("p", resourceList("cpu", "5"), withInitContainers(requesting("i", "cpu", "4"))), "", false},
		{"an init container requests more than the containers", []*corev1.Pod{fiveCPUPod}, newPod("p", resourceList("cpu", "1"), withInitContainers(requesting("i", "cpu", "6"))), "OutOfcpu", true},
		{"init container requests are not summed", []*corev1.Pod{fiveCPUPod}, newPod("p", resourceList("cpu", "1"), withInitContainers(requesting("i", "cpu", "5"), requesting("j", "cpu", "5"))), "", false},
		{"sidecar requests add to container requests", []*corev1.Pod{fiveCPUPod}, newPod("p", resourceList("cpu", "3"), withInitContainers(sidecar("s", "cpu", "3"))), "OutOfcpu", true},
		{"sidecar requests add to later init containers", []*corev1.Pod{fiveCPUPod}, newPod("p", nil, withInitContainers(sidecar("s", "cpu", "1"), requesting("i", "cpu", "5"))), "OutOfcpu", true},
		{"a sidecar after an init container", []*corev1.Pod{fiveCPUPod}, newPod("p", nil, withInitContainers(requesting("i", "cpu", "5"), sidecar("s", "cpu", "1"))), "", false},
		{"limits do not count as requests", []*corev1.Pod{fullNodePod}, newPod("p", nil, func(p *corev1.Pod) { p.Spec.Containers[0].Resources.Limits = resourceList("cpu", "99") }), "", false},
		{"the last pod within maxPods", []*corev1.Pod{fullNodePod, fiveCPUPod, fiveCPUPod}, newPod("p", nil), "", false},
		{"exceeds maxPods", []*corev1.Pod{fiveCPUPod, newPod("a", nil), newPod("b", nil), newPod("c", nil)}, newPod("p", nil), "OutOfpods", true},
		{"maxPods is reported before resources", []*corev1.Pod{fullNodePod, newPod("a", nil), newPod("b", nil), newPod("c", nil)}, newPod("p", resourceList("cpu", "1")), "OutOfpods", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := Admit(node, admittedPods(tt.existing...), tt.p)
			if tt.reason == "" {
				require.Nil(t, r)
				return
			}
			require.NotNil(t, r)
			require.Equal(t, tt.reason, r.Reason)
			require.Equal(t, tt.mayFitLater, r.MayFitLater)
		})
	}
}
