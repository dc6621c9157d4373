package cgroups

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/opencontainers/cgroups"
	"github.com/opencontainers/cgroups/fs2"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

func requirements(cpuRequest, cpuLimit, memoryRequest, memoryLimit string) corev1.ResourceRequirements {
	list := func(cpu, memory string) corev1.ResourceList {
		out := corev1.ResourceList{}
		if cpu != "" {
			out[corev1.ResourceCPU] = resource.MustParse(cpu)
		}
		if memory != "" {
			out[corev1.ResourceMemory] = resource.MustParse(memory)
		}
		return out
	}
	return corev1.ResourceRequirements{Requests: list(cpuRequest, memoryRequest), Limits: list(cpuLimit, memoryLimit)}
}

func podResources(p *corev1.Pod) pod.Resources { return pod.ResourcesOfPod(p) }

func TestPodValues(t *testing.T) {
	always := corev1.ContainerRestartPolicyAlways
	container := func(name string, r corev1.ResourceRequirements) corev1.Container {
		return corev1.Container{Name: name, Resources: r}
	}
	huge := func(size, n string) corev1.ResourceRequirements {
		list := corev1.ResourceList{corev1.ResourceName("hugepages-" + size): resource.MustParse(n)}
		return corev1.ResourceRequirements{Requests: list, Limits: list}
	}
	limits := requirements("100m", "1", "64Mi", "64Mi")
	pages := Machine{HugepageSizes: []string{"2MB", "1GB"}}
	none := map[string]int64{"2MB": 0, "1GB": 0}
	tests := []struct {
		name string
		spec corev1.PodSpec
		want Values
	}{
		{"no requests or limits", corev1.PodSpec{Containers: []corev1.Container{container("a", corev1.ResourceRequirements{})}}, Values{Shares: 2, Hugepages: none}},
		{
			"two containers are summed",
			corev1.PodSpec{Containers: []corev1.Container{container("a", limits), container("b", limits)}},
			Values{Shares: 204, QuotaMicros: 200_000, MemoryBytes: 128 << 20, Hugepages: none},
		},
		{
			"one of two has no limits",
			corev1.PodSpec{Containers: []corev1.Container{container("a", limits), container("b", requirements("100m", "", "64Mi", ""))}},
			Values{Shares: 204, Hugepages: none},
		},
		{
			"an init container that needs more, beside a sidecar",
			corev1.PodSpec{
				InitContainers: []corev1.Container{{Name: "s", RestartPolicy: &always, Resources: limits}, container("i", requirements("2", "2", "1Gi", "1Gi"))},
				Containers:     []corev1.Container{container("a", limits)},
			},
			Values{Shares: 2150, QuotaMicros: 300_000, MemoryBytes: 1088 << 20, Hugepages: none},
		},
		{
			"pod-level limits override container limits",
			corev1.PodSpec{
				Resources:  &corev1.ResourceRequirements{Requests: requirements("500m", "", "", "").Requests, Limits: requirements("", "2", "", "1Gi").Limits},
				Containers: []corev1.Container{container("a", corev1.ResourceRequirements{}), container("b", limits)},
			},
			Values{Shares: 512, QuotaMicros: 200_000, MemoryBytes: 1 << 30, Hugepages: none},
		},
		{
			"RuntimeClass overhead",
			corev1.PodSpec{
				Overhead:   corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("100m"), corev1.ResourceMemory: resource.MustParse("16Mi")},
				Containers: []corev1.Container{container("a", limits)},
			},
			Values{Shares: 204, QuotaMicros: 110_000, MemoryBytes: 80 << 20, Hugepages: none},
		},
		{
			"huge pages of one size",
			corev1.PodSpec{Containers: []corev1.Container{container("a", huge("2Mi", "8Mi"))}},
			Values{Shares: 2, Hugepages: map[string]int64{"2MB": 8 << 20, "1GB": 0}},
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			p := &corev1.Pod{Spec: tt.spec}
			require.Equal(t, tt.want, PodValues(p, podResources(p), Options{PodPidsLimit: -1}, pages))
			limited := tt.want
			limited.Pids = 100
			require.Equal(t, limited, PodValues(p, podResources(p), Options{PodPidsLimit: 100}, pages))
		})
	}
}

// TestCPUPolicy checks that the CPU policy also applies to the pod cgroup.
func TestCPUPolicy(t *testing.T) {
	p := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "a", Resources: requirements("1", "2", "", "")}}}}
	for _, tt := range []struct {
		policy        convert.CPUPolicy
		quota, period int64
	}{
		{convert.CPUPolicy{}, 200_000, 100_000},
		{convert.CPUPolicy{PeriodMicros: 10_000}, 20_000, 10_000},
		{convert.CPUPolicy{Unlimited: true}, -1, 100_000},
	} {
		r := PodValues(p, podResources(p), Options{CPU: tt.policy}, Machine{}).resources(Machine{})
		require.Equal(t, tt.quota, r.CpuQuota)
		require.EqualValues(t, tt.period, r.CpuPeriod)
	}
}

func TestResources(t *testing.T) {
	v := Values{Shares: 1024, QuotaMicros: 50_000, MemoryBytes: 64 << 20, Pids: 9, Hugepages: map[string]int64{"2MB": 4, "1GB": 0}}
	pids := int64(9)
	want := cgroups.Resources{
		CpuShares: 1024, CpuQuota: 50_000, CpuPeriod: 100_000, Memory: 64 << 20, PidsLimit: &pids, SkipDevices: true, SkipFreezeOnSet: true,
		HugetlbLimit: []*cgroups.HugepageLimit{{Pagesize: "1GB"}, {Pagesize: "2MB", Limit: 4}},
	}
	require.Equal(t, &want, v.resources(Machine{}))
	want.CpuShares, want.CpuWeight, want.MemoryCheckBeforeUpdate = 0, 100, true
	require.Equal(t, &want, v.resources(Machine{V2: true}))
	require.Equal(t, &cgroups.Resources{CpuQuota: -1, CpuPeriod: 100_000, Memory: -1, SkipDevices: true, SkipFreezeOnSet: true}, Values{}.resources(Machine{}), "unset limits become unlimited")
}

func TestHugepageSize(t *testing.T) {
	for name, want := range map[corev1.ResourceName]string{"hugepages-2Mi": "2MB", "hugepages-1Gi": "1GB", "hugepages-64Ki": "64KB"} {
		text, is := pod.HugePageSize(name)
		require.True(t, is)
		require.Equal(t, want, convert.PageSize(text))
	}
}

// Memory protection follows the QoS class, and memory.high needs pod-level resources.
func TestPodMemoryQoS(t *testing.T) {
	tiered := convert.MemoryPolicy{TieredReservation: true, ThrottlingFactor: 0.5}
	withPodLimits := func(p *corev1.Pod) *corev1.Pod {
		p.Spec.Resources = new(requirements("", "", "64Mi", "128Mi"))
		return p
	}
	for name, tc := range map[string]struct {
		pod            *corev1.Pod
		policy         convert.MemoryPolicy
		min, low, high int64
	}{
		"best effort":           {podWithResources("a", requirements("", "", "", "")), tiered, 0, 0, 0},
		"burstable":             {podWithResources("a", requirements("", "", "32Mi", "64Mi")), tiered, 0, 32 << 20, 0},
		"guaranteed":            {podWithResources("a", requirements("1", "1", "32Mi", "32Mi")), tiered, 32 << 20, 0, 0},
		"pod-level limits":      {withPodLimits(podWithResources("a", requirements("", "", "", ""))), tiered, 0, 64 << 20, 96 << 20},
		"no reservation policy": {podWithResources("a", requirements("1", "1", "32Mi", "32Mi")), convert.MemoryPolicy{}, 0, 0, 0},
		"pod-level limits, no reservation policy": {withPodLimits(podWithResources("a", requirements("", "", "", ""))), convert.MemoryPolicy{}, 0, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			v := PodValues(tc.pod, podResources(tc.pod), Options{Memory: tc.policy}, Machine{})
			require.Equal(t, []int64{tc.min, tc.low, tc.high}, []int64{v.MinBytes, v.LowBytes, v.HighBytes})
		})
	}
}

// TestCgroupV2Files checks the files written on cgroup v2.
func TestCgroupV2Files(t *testing.T) {
	cgroups.TestMode = true // allow regular files
	t.Cleanup(func() { cgroups.TestMode = false })
	v := Values{Shares: 1024, MemoryBytes: 64 << 20, Pids: 9, MinBytes: 8192, LowBytes: 4096, HighBytes: 12288}
	for name, tc := range map[string]struct {
		values   Values
		features Features
		want     map[string]string
	}{
		"all features": {v, Features{MemoryHigh: true, MemoryProtection: true}, map[string]string{
			"memory.max": "67108864", "memory.min": "8192", "memory.low": "4096", "memory.high": "12288", "pids.max": "9",
		}},
		"limits removed": {Values{}, Features{MemoryHigh: true, MemoryProtection: true}, map[string]string{"memory.max": "max", "memory.min": "0", "memory.low": "0", "memory.high": "max"}},
		"an old kernel":  {v, Features{}, map[string]string{"memory.max": "67108864", "pids.max": "9"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for file, text := range map[string]string{"cgroup.controllers": "cpu memory pids\n", "memory.current": "4096\n", "cpu.weight": "100\n"} {
				require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
			}
			r := tc.values.resources(Machine{V2: true, Features: tc.features})
			m, err := fs2.NewManager(&cgroups.Cgroup{Resources: r}, dir)
			require.NoError(t, err)
			require.NoError(t, m.Set(r))
			for _, file := range []string{"memory.max", "memory.min", "memory.low", "memory.high", "pids.max"} {
				text, err := os.ReadFile(filepath.Join(dir, file))
				if tc.want[file] == "" {
					require.ErrorIs(t, err, os.ErrNotExist, file)
					continue
				}
				require.NoError(t, err, file)
				require.Equal(t, tc.want[file], string(text), file)
			}
		})
	}
}
