package stats_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	ocicgroups "github.com/opencontainers/cgroups"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/node/stats"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/runtime"
)

var (
	_ stats.Runtime     = (*runtime.Client)(nil)
	_ stats.Cgroups     = cgroups.StatsReader{}
	_ stats.UsageSource = (*stats.Machine)(nil)
)

// fakeNode has a running pod that uses half a CPU, and a terminated pod.
type fakeNode struct {
	began        time.Time
	usageCalls   int // calls for container stats
	failure      error
	measured     []string // pods whose disk usage was measured
	measureDelay time.Duration
}

func (m *fakeNode) Usage(context.Context, []types.UID) (map[types.UID][]runtime.ContainerUsage, error) {
	m.usageCalls++
	now := time.Now()
	return map[types.UID][]runtime.ContainerUsage{"1": {
		{ID: "old", Name: "app", WrittenBytes: 5},
		{
			ID: "new", Name: "app", Attempt: 1, CPUNanoseconds: uint64(now.Sub(m.began) / 2), MeasuredAt: now,
			MemoryBytes: 60, UsedMemoryBytes: 70, RSSBytes: 50, WrittenBytes: 7, WrittenInodes: 1,
		},
	}}, m.failure
}

func (m *fakeNode) StatsOfPod(_ context.Context, p *corev1.Pod, ids []string) (cgroups.PodStats, bool, error) {
	if p.UID != "1" {
		return cgroups.PodStats{}, false, nil
	}
	used := uint64(time.Since(m.began))
	return cgroups.PodStats{
		CPUNanoseconds: used, UsageBytes: 90, WorkingSetBytes: 80, RSSBytes: 60, SwapBytes: 9, Processes: 2,
		Containers: map[string]cgroups.Stats{ids[0]: {
			SwapBytes: 8, SwapLimitBytes: new(uint64(10)), CacheBytes: 20, Disks: map[cgroups.Device]cgroups.DiskStats{{Major: 4095, Minor: 1}: {Reads: 1}},
			Pressure: cgroups.Pressure{IO: &ocicgroups.PSIStats{Some: ocicgroups.PSIData{Total: 3}}},
		}},
	}, true, nil
}

func (*fakeNode) StatsOfAll(context.Context) (cgroups.Stats, bool, error) {
	return cgroups.Stats{WorkingSetBytes: 300, LimitBytes: new(uint64(1000))}, true, nil
}

func (*fakeNode) ClusterClaims(*corev1.Pod) map[string]volumes.MountedClaim { return nil }

func (*fakeNode) CSIStats(*corev1.Pod) []statsapi.VolumeStats { return nil }

func (*fakeNode) Readings(context.Context) eviction.Readings {
	return eviction.Readings{
		eviction.NodeFS: {Available: 600, Capacity: 1000}, eviction.NodeFSInodes: {Available: 5, Capacity: 20},
		eviction.ImageFS: {Available: 100, Capacity: 2000}, eviction.PIDs: {Available: 90, Capacity: 100},
	}
}

func (m *fakeNode) Measure(ctx context.Context, pods []*corev1.Pod, _ eviction.Signal) (out []eviction.Pod) {
	for _, p := range pods {
		if ctx.Err() != nil {
			break
		}
		time.Sleep(m.measureDelay)
		m.measured = append(m.measured, string(p.UID))
		out = append(out, eviction.Pod{
			Pod: p, Files: eviction.Usage{Bytes: 1, Inodes: 1}, Volumes: map[string]eviction.Usage{"tmp": {Bytes: 10, Inodes: 2}},
			Containers: []eviction.Container{{Name: "app", RootFS: eviction.Usage{Bytes: 100, Inodes: 3}, Logs: eviction.Usage{Bytes: 1000, Inodes: 4}}},
		})
	}
	return out
}

func pods() []corev1.Pod {
	limits := corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("100")}
	started := metav1.Unix(1000, 0)
	return []corev1.Pod{
		{
			Namespace: "shop", Name: "web", UID: "1",
			Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Resources: corev1.ResourceRequirements{Limits: limits}}}},
			Status: corev1.PodStatus{StartTime: &started, ContainerStatuses: []corev1.ContainerStatus{{
				Name: "app", State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: started}},
			}}},
		},
		{Namespace: "shop", Name: "done", UID: "2"},
	}
}

func withFakeClock(t *testing.T, f func(t *testing.T, m *fakeNode, p *stats.Provider)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m := &fakeNode{began: time.Now().Add(-time.Minute)}
		p, err := stats.New(stats.Options{Node: "edge", Runtime: m, Cgroups: m, UsageSource: m, Volumes: m})
		require.NoError(t, err)
		f(t, m, p)
	})
}

// The first request takes two samples, and later results are at most a few seconds old.
func TestUsage(t *testing.T) {
	withFakeClock(t, func(t *testing.T, m *fakeNode, p *stats.Provider) {
		t.Helper()
		s, err := p.Usage(t.Context(), pods())
		require.NoError(t, err)
		require.Equal(t, 2, m.usageCalls)
		require.Equal(t, "edge", s.Node.NodeName)
		require.Positive(t, *s.Node.CPU.UsageCoreNanoSeconds)
		require.NotNil(t, s.Node.CPU.UsageNanoCores)
		require.Positive(t, *s.Node.Memory.WorkingSetBytes)
		require.Len(t, s.Pods, 1, "stopped pods are omitted")
		web := s.Pods[0]
		require.Equal(t, "web", web.PodRef.Name)
		require.EqualValues(t, 1e9, *web.CPU.UsageNanoCores)
		require.EqualValues(t, 61e9, *web.CPU.UsageCoreNanoSeconds)
		require.EqualValues(t, 80, *web.Memory.WorkingSetBytes)
		require.EqualValues(t, 2, *web.ProcessStats.ProcessCount)
		require.Len(t, web.Containers, 1, "the exited container is omitted")
		app := web.Containers[0]
		require.EqualValues(t, 5e8, *app.CPU.UsageNanoCores)
		require.EqualValues(t, 60, *app.Memory.WorkingSetBytes)
		require.EqualValues(t, 40, *app.Memory.AvailableBytes)
		require.EqualValues(t, 1000, app.StartTime.Unix())
		require.EqualValues(t, 7, *app.Rootfs.UsedBytes)

		time.Sleep(4 * time.Second)
		again, err := p.Usage(t.Context(), pods())
		require.NoError(t, err)
		require.Same(t, s, again)
		time.Sleep(time.Minute)
		_, err = p.Usage(t.Context(), pods())
		require.NoError(t, err)
		require.Equal(t, 3, m.usageCalls)
		time.Sleep(time.Hour)
		require.Equal(t, 3, m.usageCalls, "no sampling without requests")
		s, err = p.Usage(t.Context(), pods())
		require.NoError(t, err)
		require.Equal(t, 5, m.usageCalls, "a stale sample is not used for the rate")
		require.EqualValues(t, 5e8, *s.Pods[0].Containers[0].CPU.UsageNanoCores)
	})
}

// A sample takes no time, and leaves the next request for CPU rates only the rest of the window to wait.
func TestSampleDoesNotWaitForRates(t *testing.T) {
	withFakeClock(t, func(t *testing.T, m *fakeNode, p *stats.Provider) {
		t.Helper()
		for _, calls := range []int{1, 3} { // the second round finds a stale sample
			began := time.Now()
			s, _, err := p.Sample(t.Context(), pods())
			require.NoError(t, err)
			require.Zero(t, time.Since(began))
			require.Equal(t, calls, m.usageCalls)
			require.EqualValues(t, 80, *s.Pods[0].Memory.WorkingSetBytes)
			require.Nil(t, s.Pods[0].CPU.UsageNanoCores)

			time.Sleep(300 * time.Millisecond)
			s, err = p.Usage(t.Context(), pods())
			require.NoError(t, err)
			require.Equal(t, time.Second, time.Since(began))
			require.EqualValues(t, 1e9, *s.Pods[0].CPU.UsageNanoCores)
			time.Sleep(time.Hour)
		}
	})
}

// A failure yields partial results, and a canceled request is not cached.
func TestPartialUsage(t *testing.T) {
	withFakeClock(t, func(t *testing.T, m *fakeNode, p *stats.Provider) {
		t.Helper()
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		s, err := p.Usage(gone, pods())
		require.ErrorIs(t, err, context.Canceled)
		require.Nil(t, s)
		m.failure = errors.New("a shim hangs")
		s, err = p.Usage(t.Context(), pods())
		require.ErrorContains(t, err, "a shim hangs")
		require.Len(t, s.Pods, 1)
	})
}

func TestSummary(t *testing.T) {
	withFakeClock(t, func(t *testing.T, m *fakeNode, p *stats.Provider) {
		t.Helper()
		s, err := p.Summary(t.Context(), pods())
		require.NoError(t, err)
		require.EqualValues(t, 400, *s.Node.Fs.UsedBytes)
		require.EqualValues(t, 15, *s.Node.Fs.InodesUsed)
		require.EqualValues(t, 1900, *s.Node.Runtime.ImageFs.UsedBytes)
		require.Nil(t, s.Node.Runtime.ImageFs.Inodes, "it was not measured")
		require.EqualValues(t, 10, *s.Node.Rlimit.NumOfRunningProcesses)
		web := s.Pods[0]
		require.EqualValues(t, 100, *web.Containers[0].Rootfs.UsedBytes)
		require.EqualValues(t, 2000, *web.Containers[0].Rootfs.CapacityBytes)
		require.EqualValues(t, 1000, *web.Containers[0].Logs.UsedBytes)
		require.EqualValues(t, 1000, *web.Containers[0].Logs.CapacityBytes)
		require.Equal(t, "tmp", web.VolumeStats[0].Name)
		require.EqualValues(t, 10, *web.VolumeStats[0].UsedBytes)
		require.EqualValues(t, 1111, *web.EphemeralStorage.UsedBytes)
		require.EqualValues(t, 10, *web.EphemeralStorage.InodesUsed)
		used, err := p.Usage(t.Context(), pods())
		require.NoError(t, err)
		require.Nil(t, used.Pods[0].Containers[0].Logs, "Summary must not modify the cached usage")

		_, err = p.Summary(t.Context(), pods())
		require.NoError(t, err)
		require.Equal(t, []string{"1", "2"}, m.measured, "disk usage is cached for a minute")
	})
}

// Pods skipped after a timeout are measured first next time.
func TestSummaryOfManyFiles(t *testing.T) {
	withFakeClock(t, func(t *testing.T, m *fakeNode, p *stats.Provider) {
		t.Helper()
		m.measureDelay = time.Minute
		for range 3 {
			_, err := p.Summary(t.Context(), pods())
			require.NoError(t, err)
			time.Sleep(time.Minute)
		}
		require.Equal(t, []string{"1", "2", "1"}, m.measured)
	})
}

func TestSystemContainersSwapAndCounters(t *testing.T) {
	withFakeClock(t, func(t *testing.T, _ *fakeNode, p *stats.Provider) {
		t.Helper()
		s, counters, err := p.Sample(t.Context(), pods())
		require.NoError(t, err)
		require.Len(t, s.Node.SystemContainers, 2)
		agent, all := s.Node.SystemContainers[0], s.Node.SystemContainers[1]
		require.Equal(t, []string{"kubelet", "pods"}, []string{agent.Name, all.Name})
		require.Greater(t, *agent.Memory.WorkingSetBytes, uint64(1<<20))
		require.EqualValues(t, 700, *all.Memory.AvailableBytes)
		require.NotNil(t, s.Node.Swap.SwapUsageBytes)

		web := s.Pods[0]
		require.EqualValues(t, 9, *web.Swap.SwapUsageBytes)
		require.Nil(t, web.Swap.SwapAvailableBytes, "it has no limit")
		require.Nil(t, web.IO, "its cgroup reports no pressure")
		require.EqualValues(t, 2, *web.Containers[0].Swap.SwapAvailableBytes)
		require.EqualValues(t, 3, web.Containers[0].IO.PSI.Some.Total)
		require.EqualValues(t, 20, counters.Pods["1"].Containers["app"].CacheBytes)
		require.Equal(t, map[cgroups.Device]string{{Major: 4095, Minor: 1}: "4095:1"}, counters.Devices, "the device does not exist")
	})
}
