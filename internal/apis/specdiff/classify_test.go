package specdiff

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

func userPod(edits ...func(*corev1.Pod)) *corev1.Pod {
	p := &corev1.Pod{
		Name: "p", Namespace: "n",
		Spec: corev1.PodSpec{
			InitContainers: []corev1.Container{{Name: "i", Image: "busybox:1"}},
			Containers: []corev1.Container{{Name: "c", Image: "busybox:1", Resources: corev1.ResourceRequirements{
				Limits:   corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1"), corev1.ResourceMemory: resource.MustParse("1Gi")},
				Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("500m")},
			}}},
		},
	}
	for _, edit := range edits {
		edit(p)
	}
	return p
}

func TestClassifyChoosesWeakestSufficientClass(t *testing.T) {
	image := func(i string) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.Containers[0].Image = i }
	}
	debug := corev1.EphemeralContainer{Name: "d", Image: "x"}
	sidecar := func(p *corev1.Pod) { p.Spec.InitContainers[0].RestartPolicy = new(corev1.ContainerRestartPolicyAlways) }
	withDebug := func(p *corev1.Pod) { p.Spec.EphemeralContainers = append(p.Spec.EphemeralContainers, debug) }
	tests := []struct {
		name string
		old  *corev1.Pod
		edit func(*corev1.Pod)
		want Class
	}{
		{"no change", nil, func(*corev1.Pod) {}, None},
		{"an explicit default", nil, func(p *corev1.Pod) {
			p.Spec.RestartPolicy = corev1.RestartPolicyAlways
			p.Spec.Containers[0].TerminationMessagePath = "/dev/termination-log"
			p.Spec.EnableServiceLinks = new(true)
			p.Spec.Containers[0].Resources.Requests[corev1.ResourceMemory] = resource.MustParse("1024Mi")
		}, None},
		{"moved to another manifest file", nil, func(p *corev1.Pod) {
			p.Annotations = map[string]string{pod.OriginAnnotation: "/b", "kubernetes.io/config.seen": "now"}
		}, None},
		{"label", nil, func(p *corev1.Pod) { p.Labels = map[string]string{"a": "b"} }, Metadata},
		{"annotation", nil, func(p *corev1.Pod) { p.Annotations = map[string]string{"a": "b"} }, Metadata},
		{"deadline", nil, func(p *corev1.Pod) { p.Spec.ActiveDeadlineSeconds = new(int64(3)) }, Metadata},
		{"toleration", nil, func(p *corev1.Pod) { p.Spec.Tolerations = []corev1.Toleration{{Operator: "Exists"}} }, Metadata},
		{"ephemeral added", nil, withDebug, Metadata},
		{"ephemeral removed", userPod(withDebug), func(*corev1.Pod) {}, Metadata},
		{"image", nil, image("busybox:2"), ImageUpdate},
		{"image change that alters the default pull policy", nil, image("busybox:latest"), ImageUpdate},
		{"ephemeral changed", userPod(withDebug), func(p *corev1.Pod) {
			withDebug(p)
			p.Spec.EphemeralContainers[0].Image = "y"
		}, Replace},
		{"image of an init container", nil, func(p *corev1.Pod) { p.Spec.InitContainers[0].Image = "x" }, Replace},
		{"images of an init container and of an app container", nil, func(p *corev1.Pod) {
			p.Spec.InitContainers[0].Image, p.Spec.Containers[0].Image = "x", "x"
		}, Replace},
		{"image of a sidecar", userPod(sidecar), func(p *corev1.Pod) {
			sidecar(p)
			p.Spec.InitContainers[0].Image = "x"
		}, ImageUpdate},
		{"image and label", nil, func(p *corev1.Pod) { p.Labels = map[string]string{"a": "b"}; p.Spec.Containers[0].Image = "x" }, ImageUpdate},
		{"pull policy", nil, func(p *corev1.Pod) { p.Spec.Containers[0].ImagePullPolicy = corev1.PullNever }, Replace},
		{"cpu", nil, func(p *corev1.Pod) {
			p.Spec.Containers[0].Resources.Limits[corev1.ResourceCPU] = resource.MustParse("2")
		}, Resize},
		{"cpu and image", nil, func(p *corev1.Pod) {
			p.Spec.Containers[0].Image = "x"
			p.Spec.Containers[0].Resources.Limits[corev1.ResourceCPU] = resource.MustParse("2")
		}, Resize},
		{"the same cpu in another notation", nil, func(p *corev1.Pod) {
			p.Spec.Containers[0].Resources.Limits[corev1.ResourceCPU] = resource.MustParse("1000m")
		}, None},
		{"limit added", userPod(func(p *corev1.Pod) {
			delete(p.Spec.Containers[0].Resources.Limits, corev1.ResourceMemory)
			p.Spec.Containers[0].Resources.Requests[corev1.ResourceMemory] = resource.MustParse("1Gi")
		}), func(p *corev1.Pod) {
			p.Spec.Containers[0].Resources.Requests[corev1.ResourceMemory] = resource.MustParse("1Gi")
		}, Resize},
		{"limit removed", nil, func(p *corev1.Pod) {
			delete(p.Spec.Containers[0].Resources.Limits, corev1.ResourceCPU)
		}, Replace},
		{"a limit set to zero", nil, func(p *corev1.Pod) {
			p.Spec.Containers[0].Resources.Limits[corev1.ResourceCPU] = resource.MustParse("0")
		}, Replace},
		{"a removed request defaults to the limit", nil, func(p *corev1.Pod) {
			delete(p.Spec.Containers[0].Resources.Requests, corev1.ResourceCPU)
		}, Resize},
		{"request removed", userPod(func(p *corev1.Pod) {
			p.Spec.Containers[0].Resources.Limits = nil
		}), func(p *corev1.Pod) {
			p.Spec.Containers[0].Resources = corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("1Gi")}}
		}, Replace},
		{"resources of an init container", nil, func(p *corev1.Pod) {
			p.Spec.InitContainers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")}
		}, Resize},
		{"a resize policy", nil, func(p *corev1.Pod) {
			p.Spec.Containers[0].ResizePolicy = []corev1.ContainerResizePolicy{
				{ResourceName: corev1.ResourceCPU, RestartPolicy: corev1.RestartContainer},
				{ResourceName: corev1.ResourceMemory, RestartPolicy: corev1.NotRequired},
			}
		}, Replace},
		{"ephemeral storage", nil, func(p *corev1.Pod) {
			p.Spec.Containers[0].Resources.Limits[corev1.ResourceEphemeralStorage] = resource.MustParse("1Gi")
		}, Replace},
		{"pod-level resources", userPod(podLevel("2")), podLevel("3"), Resize},
		{"pod-level resources removed", userPod(podLevel("2")), func(*corev1.Pod) {}, Replace},
		{"other QoS class", nil, func(p *corev1.Pod) { p.Spec.Containers[0].Resources = corev1.ResourceRequirements{} }, Replace},
		{"other resource", nil, func(p *corev1.Pod) { p.Spec.Containers[0].Resources.Limits["x/y"] = resource.MustParse("1") }, Replace},
		{"command", nil, func(p *corev1.Pod) { p.Spec.Containers[0].Command = []string{"x"} }, Replace},
		{"another container", nil, func(p *corev1.Pod) {
			p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: "e", Image: "f"})
		}, Replace},
		{"renamed container", nil, func(p *corev1.Pod) { p.Spec.Containers[0].Name = "z" }, Replace},
		{"termination grace period", nil, func(p *corev1.Pod) { p.Spec.TerminationGracePeriodSeconds = new(int64(1)) }, Replace},
		{"name", nil, func(p *corev1.Pod) { p.Name = "q" }, Replace},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			before, after := tt.old, userPod(tt.edit)
			if before == nil {
				before = userPod()
			}
			original := before.DeepCopy()
			require.Equal(t, tt.want, Classify(before, after))
			require.Equal(t, original, before, "the inputs are not changed")
		})
	}
}

func podLevel(cpu string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		list := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)}
		p.Spec.Resources = &corev1.ResourceRequirements{Requests: list, Limits: list}
	}
}

func TestWithResourcesReplacesOnlyResources(t *testing.T) {
	allocated := userPod(podLevel("2"))
	desired := userPod(podLevel("3"), func(p *corev1.Pod) {
		p.Spec.Containers[0].Image = "busybox:2"
		p.Spec.Containers[0].Resources.Limits[corev1.ResourceCPU] = resource.MustParse("7")
	})
	require.False(t, pod.SameResources(allocated, desired))
	require.False(t, pod.SameImages(allocated, desired))
	original := desired.DeepCopy()
	got := pod.WithResources(desired, allocated)
	require.Equal(t, original, desired, "the inputs are not changed")
	require.True(t, pod.SameResources(allocated, got))
	require.True(t, pod.SameImages(desired, got))
	require.Same(t, got, pod.WithResources(got, allocated), "equal resources need no copy")
}

func TestApplyDefaultsAndKeepsInstanceFields(t *testing.T) {
	old := Apply(nil, userPod(), "u1")
	require.Equal(t, types.UID("u1"), old.UID)
	require.Equal(t, corev1.RestartPolicyAlways, old.Spec.RestartPolicy)
	old.CreationTimestamp = metav1.Unix(7, 0)
	old.Spec.NodeName = "here"
	next := Apply(old, userPod(func(p *corev1.Pod) { p.Labels = map[string]string{"a": "b"} }), old.UID)
	require.Equal(t, old.CreationTimestamp, next.CreationTimestamp)
	require.Equal(t, "here", next.Spec.NodeName)
	require.Equal(t, "b", next.Labels["a"])
}
