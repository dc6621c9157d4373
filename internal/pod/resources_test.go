package pod

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"pgregory.net/rapid"
)

func requirements(cpuRequest, cpuLimit, memoryRequest, memoryLimit string) corev1.ResourceRequirements {
	r := corev1.ResourceRequirements{Requests: corev1.ResourceList{}, Limits: corev1.ResourceList{}}
	set := func(list corev1.ResourceList, name corev1.ResourceName, text string) {
		if text != "" {
			list[name] = resource.MustParse(text)
		}
	}
	set(r.Requests, corev1.ResourceCPU, cpuRequest)
	set(r.Limits, corev1.ResourceCPU, cpuLimit)
	set(r.Requests, corev1.ResourceMemory, memoryRequest)
	set(r.Limits, corev1.ResourceMemory, memoryLimit)
	return r
}

func TestResourcesOf(t *testing.T) {
	of := func(a, b, c, d string) Resources {
		r := requirements(a, b, c, d)
		return ResourcesOf(&r)
	}
	require.Equal(t, Resources{}, of("", "", "", ""))
	require.Equal(t, Resources{100, 1000, 64 << 20, 1 << 30}, of("100m", "1", "64Mi", "1024Mi"))
	require.Equal(t, of("100m", "1", "64Mi", "1Gi"), of("0.1", "1000m", "65536Ki", "1073741824"), "the notation does not matter")
	require.Equal(t, Resources{CPURequest: 500, CPULimit: 500}, of("", "500m", "", ""), "a missing request is the limit")
	require.Equal(t, Resources{CPULimit: 500}, of("0", "500m", "", ""), "an explicit zero request is kept")
	require.Equal(t, Resources{CPURequest: 1}, of("100u", "", "", ""), "fractions of a millicore are rounded up")
}

func TestResourcesText(t *testing.T) {
	require.Equal(t, "none", Resources{}.String())
	require.Equal(t, "cpu=100m/1 memory=64Mi/1Gi", Resources{100, 1000, 64 << 20, 1 << 30}.String())
	require.Equal(t, "cpu=100m", Resources{CPURequest: 100}.String())
	require.Equal(t, "cpu=0/1", Resources{CPULimit: 1000}.String())
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.Int64Range(0, 1<<50)
		s := Resources{n.Draw(t, "a"), n.Draw(t, "b"), n.Draw(t, "c"), n.Draw(t, "d")}
		got, ok := DecodeResources(s.Encode())
		require.True(t, ok)
		require.Equal(t, s, got)
	})
	for _, text := range []string{"", "x", `{"cpuRequest":"1"}`, "[]"} {
		_, ok := DecodeResources(text)
		require.False(t, ok, text)
	}
}

func TestResourcesOfPod(t *testing.T) {
	always := corev1.ContainerRestartPolicyAlways
	p := &corev1.Pod{Spec: corev1.PodSpec{
		Overhead: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("5")},
		InitContainers: []corev1.Container{
			{Name: "big", Resources: requirements("3", "3", "", "")},
			{Name: "side", RestartPolicy: &always, Resources: requirements("200m", "200m", "10Mi", "10Mi")},
		},
		Containers: []corev1.Container{{Name: "a", Resources: requirements("100m", "1", "64Mi", "64Mi")}},
	}}
	require.Equal(t, Resources{3000, 3000, 74 << 20, 0}, ResourcesOfPod(p), "one container without a memory limit makes the pod unlimited")
	p.Spec.Resources = &corev1.ResourceRequirements{Limits: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("1Gi")}}
	require.EqualValues(t, 1<<30, ResourcesOfPod(p).MemoryLimit)
}

func TestAppliedResources(t *testing.T) {
	a, b := Resources{100, 100, 10, 10}, Resources{200, 200, 20, 20}
	g := AppliedResources{ID: "x", Resources: a}
	require.True(t, g.Matches("", a))
	require.False(t, g.Matches("", b))

	withIntent := g.WithIntent(corev1.ResourceMemory, b)
	require.Nil(t, g.Intent, "the receiver is not modified")
	require.Equal(t, Resources{100, 100, 20, 20}, *withIntent.Intent)
	require.False(t, withIntent.Matches(corev1.ResourceMemory, a), "either value may be in effect")
	require.False(t, withIntent.Matches(corev1.ResourceMemory, b))
	require.True(t, withIntent.Matches(corev1.ResourceCPU, a))

	both := withIntent.WithIntent(corev1.ResourceCPU, b)
	require.Equal(t, b, *both.Intent, "the unconfirmed memory resize is preserved")
	cpuConfirmed := both.Confirmed(corev1.ResourceCPU, b)
	require.Equal(t, Resources{200, 200, 10, 10}, cpuConfirmed.Resources)
	require.NotNil(t, cpuConfirmed.Intent)
	require.Equal(t, AppliedResources{ID: "x", Resources: b}, cpuConfirmed.Confirmed(corev1.ResourceMemory, b))

	unknown := AppliedResources{ID: "x", Unknown: true}.WithIntent("", a)
	require.False(t, unknown.Matches("", a))
	require.Equal(t, AppliedResources{ID: "x", Resources: a}, unknown.Confirmed("", a))
}

func TestLowersMemoryLimit(t *testing.T) {
	limit := func(n int64) Resources { return Resources{MemoryLimit: n} }
	require.True(t, limit(1).LowersMemoryLimit(limit(2)))
	require.True(t, limit(1).LowersMemoryLimit(limit(0)), "adding a limit counts as shrinking")
	require.False(t, limit(2).LowersMemoryLimit(limit(2)))
	require.False(t, limit(3).LowersMemoryLimit(limit(2)))
	require.False(t, limit(0).LowersMemoryLimit(limit(2)))
}
