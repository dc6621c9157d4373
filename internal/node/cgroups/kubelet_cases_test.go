package cgroups

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime/convert"
)

// TestNamePaths covers the kubelet's cgroup naming cases for each driver.
func TestNamePaths(t *testing.T) {
	const uid = "6c1a4e95-6bb6-11e6-bc26-28d2444e470d"
	for _, tt := range []struct {
		name            Name
		cgroupfs, slice string
	}{
		{nil, "/", "/"},
		{RootName("/"), "/", "/"},
		{RootName("nodelet"), "/nodelet", "/nodelet.slice"},
		{RootName("//a//b/"), "/a/b", "/a.slice/a-b.slice"},
		{RootName("/test/a/b"), "/test/a/b", "/test.slice/test-a.slice/test-a-b.slice"},
		{Name{"Burstable"}, "/Burstable", "/Burstable.slice"},
		{Name{"Burstable", "pod-123"}, "/Burstable/pod-123", "/Burstable.slice/Burstable-pod_123.slice"},
		{Name{"besteffort", "pod" + uid}, "/besteffort/pod" + uid, "/besteffort.slice/besteffort-pod6c1a4e95_6bb6_11e6_bc26_28d2444e470d.slice"},
	} {
		require.Equal(t, tt.cgroupfs, tt.name.Path(Cgroupfs))
		require.Equal(t, tt.slice, tt.name.Path(Systemd))
	}
}

// TestIsPod covers the kubelet's cases for recognizing pod cgroups.
func TestIsPod(t *testing.T) {
	root := RootName("/nodelet")
	for _, uid := range []string{"123", "1-2", "pod", "this-uid-has-pod-in-it", "pod-1"} {
		for qosClass, class := range qosCgroupNames(root) {
			name := class.Child(podPrefix + uid)
			for _, d := range []Driver{Cgroupfs, Systemd} {
				require.True(t, isPod(class, name.dirName(d), d), "%s %s %s", qosClass, uid, d)
				if qosClass != corev1.PodQOSGuaranteed {
					require.False(t, isPod(root, class.dirName(d), d), "a QoS cgroup is not a pod cgroup")
				}
			}
			require.False(t, isPod(class, name.Child("container.scope").dirName(Cgroupfs), Cgroupfs))
		}
	}
	for _, dir := range []string{"", "system", "kubelet", "besteffort", "init.scope", "cri-containerd-0123.scope"} {
		require.False(t, isPod(root, dir, Cgroupfs), dir)
	}
	for _, dir := range []string{"", "system.slice", "pod1.slice", "nodelet.slice", "nodelet-burstable.slice", "nodelet-pod1.scope", "other-pod1.slice", "nodelet-burstable-pod1.slice"} {
		require.False(t, isPod(root, dir, Systemd), dir)
	}
	require.True(t, isPod(root.Child(burstable), "nodelet-burstable-pod1.slice", Systemd))
}

// TestPodValuesByQoSClass covers the kubelet's cases for pod limits in each QoS class.
func TestPodValuesByQoSClass(t *testing.T) {
	r := requirements
	containersWith := func(list ...corev1.ResourceRequirements) []corev1.Container {
		var out []corev1.Container
		for _, one := range list {
			out = append(out, corev1.Container{Resources: one})
		}
		return out
	}
	for _, tt := range []struct {
		name       string
		containers []corev1.Container
		want       Values
	}{
		{"best effort", containersWith(r("", "", "", "")), Values{Shares: 2}},
		{"burstable, without limits", containersWith(r("100m", "", "100Mi", "")), Values{Shares: 102}},
		{"burstable, with limits", containersWith(r("100m", "200m", "100Mi", "200Mi")), Values{Shares: 102, QuotaMicros: 20_000, MemoryBytes: 200 << 20}},
		{"CPU limit only", containersWith(r("100m", "200m", "100Mi", "")), Values{Shares: 102, QuotaMicros: 20_000}},
		{"memory limit only", containersWith(r("100m", "", "100Mi", "200Mi")), Values{Shares: 102, MemoryBytes: 200 << 20}},
		{"several, one without limits", containersWith(r("100m", "", "100Mi", ""), r("100m", "200m", "100Mi", "200Mi")), Values{Shares: 204}},
		{"several, each missing a different limit", containersWith(r("100m", "200m", "100Mi", ""), r("100m", "", "100Mi", "200Mi")), Values{Shares: 204}},
		{"several, with limits", containersWith(r("100m", "200m", "100Mi", "200Mi"), r("100m", "300m", "100Mi", "300Mi")), Values{Shares: 204, QuotaMicros: 50_000, MemoryBytes: 500 << 20}},
		{"guaranteed", containersWith(r("100m", "100m", "100Mi", "100Mi")), Values{Shares: 102, QuotaMicros: 10_000, MemoryBytes: 100 << 20}},
		{"several guaranteed", containersWith(r("100m", "100m", "100Mi", "100Mi"), r("1", "1", "1Gi", "1Gi")), Values{Shares: 1126, QuotaMicros: 110_000, MemoryBytes: 1124 << 20}},
		{"a limit too small for the kernel", containersWith(r("1m", "1m", "1Mi", "1Mi")), Values{Shares: 2, QuotaMicros: 1000, MemoryBytes: 1 << 20}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := &corev1.Pod{Spec: corev1.PodSpec{Containers: tt.containers}}
			require.Equal(t, tt.want, PodValues(p, podResources(p), Options{PodPidsLimit: -1}, Machine{}))
		})
	}
	for milli, want := range map[int64]int64{0: 0, 5: 1000, 9: 1000, 10: 1000, 200: 20_000, 500: 50_000, 1000: 100_000, 1500: 150_000} {
		require.Equal(t, want, convert.CPUPolicy{}.Quota(milli), "%d", milli)
	}
}
