package conformance

import (
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// The cgroup v1 files in which a container sees its limits.
const (
	memoryLimitFile = "/sys/fs/cgroup/memory/memory.limit_in_bytes"
	cpuSharesFile   = "/sys/fs/cgroup/cpu/cpu.shares"
	cpuQuotaFile    = "/sys/fs/cgroup/cpu/cpu.cfs_quota_us"
	cpuPeriodFile   = "/sys/fs/cgroup/cpu/cpu.cfs_period_us"
)

// resizeRunning checks that a resize takes effect without a restart, and that zero fields are left unchanged.
func resizeRunning(s *suite) {
	p := s.runPod("resize")
	config := s.containerConfig("main", "sleep", "1000")
	config.Linux.Resources = &runtimeapi.LinuxContainerResources{
		CpuPeriod: 100_000, CpuQuota: 50_000, CpuShares: 256, MemoryLimitInBytes: 64 << 20, OomScoreAdj: 900,
	}
	id := s.create(p, config)
	require.NoError(s, s.tryStart(id))
	before := s.status(id)
	requireLimits := func(memory, quota, shares int64) {
		s.Helper()
		for file, want := range map[string]int64{memoryLimitFile: memory, cpuQuotaFile: quota, cpuSharesFile: shares, cpuPeriodFile: 100_000} {
			require.Equal(s, strconv.FormatInt(want, 10), s.readFile(id, file), file)
		}
		got := s.status(id).GetResources().GetLinux()
		require.Equal(s, []int64{memory, quota, shares, 100_000},
			[]int64{got.GetMemoryLimitInBytes(), got.GetCpuQuota(), got.GetCpuShares(), got.GetCpuPeriod()})
	}
	requireLimits(64<<20, 50_000, 256)
	require.NoError(s, s.resize(id, &runtimeapi.LinuxContainerResources{MemoryLimitInBytes: 128 << 20, OomScoreAdj: 800}))
	requireLimits(128<<20, 50_000, 256)
	require.NoError(s, s.resize(id, &runtimeapi.LinuxContainerResources{
		CpuPeriod: 100_000, CpuQuota: 80_000, CpuShares: 512,
		OomScoreAdj: 800,
	}))
	requireLimits(128<<20, 80_000, 512)
	require.NoError(s, s.resize(id, &runtimeapi.LinuxContainerResources{
		CpuPeriod: 100_000, CpuQuota: 20_000, CpuShares: 2,
		MemoryLimitInBytes: 32 << 20,
	}))
	requireLimits(32<<20, 20_000, 2)
	require.NoError(s, s.resize(id, &runtimeapi.LinuxContainerResources{
		CpuPeriod: 100_000, CpuQuota: 20_000, CpuShares: 2,
		MemoryLimitInBytes: 32 << 20,
	}),
		"a resize is idempotent")
	require.Equal(s, before.GetStartedAt(), s.status(id).GetStartedAt(), "the container must not restart")
	require.Equal(s, running, s.status(id).GetState())
	require.Equal(s, "900", s.readFile(id, "/proc/1/oom_score_adj"), "a resize does not change oom_score_adj")
}

// resizeNotRunning checks that created and exited containers can be resized. A created container starts with the new limits.
func resizeNotRunning(s *suite) {
	p := s.runPod("resizeidle")
	config := s.containerConfig("main", "sleep", "1000")
	config.Linux.Resources = &runtimeapi.LinuxContainerResources{MemoryLimitInBytes: 64 << 20}
	id := s.create(p, config)
	require.NoError(s, s.resize(id, &runtimeapi.LinuxContainerResources{MemoryLimitInBytes: 128 << 20}))
	require.NoError(s, s.tryStart(id))
	require.Equal(s, strconv.Itoa(128<<20), s.readFile(id, memoryLimitFile))
	require.NoError(s, s.stop(s.ctx, id, 0))
	require.NoError(s, s.resize(id, &runtimeapi.LinuxContainerResources{MemoryLimitInBytes: 256 << 20}))
	require.Equal(s, exited, s.status(id).GetState())
}

// resizeLimits checks that a resize can add a limit but cannot remove a limit.
func resizeLimits(s *suite) {
	p := s.runPod("resizelimits")
	id := s.run(p, "main", "sleep", "1000")
	require.NoError(s, s.resize(id, &runtimeapi.LinuxContainerResources{MemoryLimitInBytes: 64 << 20, CpuPeriod: 100_000, CpuQuota: 30_000}))
	require.Equal(s, strconv.Itoa(64<<20), s.readFile(id, memoryLimitFile))
	require.Equal(s, "30000", s.readFile(id, cpuQuotaFile))
	require.NoError(s, s.resize(id, &runtimeapi.LinuxContainerResources{CpuShares: 128}))
	require.Equal(s, strconv.Itoa(64<<20), s.readFile(id, memoryLimitFile))
	require.Equal(s, "30000", s.readFile(id, cpuQuotaFile))
}

// resizeUsage checks that memory usage is reported, and that cgroup v1 rejects a limit below it.
func resizeUsage(s *suite) {
	p := s.runPod("resizeusage")
	config := s.containerConfig("main", s.HoldCommand...)
	config.Linux.Resources = &runtimeapi.LinuxContainerResources{CpuPeriod: 100_000, CpuQuota: 50_000, MemoryLimitInBytes: 128 << 20}
	id := s.create(p, config)
	require.NoError(s, s.tryStart(id))
	s.eventually(func() bool {
		got, err := s.ContainerStats(s.ctx, &runtimeapi.ContainerStatsRequest{ContainerId: id})
		require.NoError(s, err)
		return got.GetStats().GetMemory().GetWorkingSetBytes().GetValue() >= 40<<20
	}, "memory usage should be reported")
	err := s.resize(id, &runtimeapi.LinuxContainerResources{MemoryLimitInBytes: 16 << 20})
	require.Equal(s, codes.Unknown, s.code(err), err)
	require.Equal(s, running, s.status(id).GetState())
	require.Equal(s, strconv.Itoa(128<<20), s.readFile(id, memoryLimitFile))
	require.Equal(s, int64(128<<20), s.status(id).GetResources().GetLinux().GetMemoryLimitInBytes())
	require.NoError(s, s.resize(id, &runtimeapi.LinuxContainerResources{MemoryLimitInBytes: 96 << 20}))
	require.Equal(s, strconv.Itoa(96<<20), s.readFile(id, memoryLimitFile))
}

// resizeSandbox checks UpdatePodSandboxResources, which containerd before 2.2 lacks.
func resizeSandbox(s *suite) {
	p := s.runPod("resizesandbox")
	update := func(id string) error {
		_, err := s.UpdatePodSandboxResources(s.ctx, &runtimeapi.UpdatePodSandboxResourcesRequest{
			PodSandboxId: id, Resources: &runtimeapi.LinuxContainerResources{CpuShares: 512, MemoryLimitInBytes: 64 << 20},
		})
		return err
	}
	if s.Flavor == Containerd16 {
		require.Equal(s, codes.Unimplemented, s.code(update(p.id)))
		return
	}
	require.NoError(s, update(p.id))
	require.NoError(s, update(p.id))
	require.Equal(s, codes.NotFound, s.code(update(noSuchID)))
}

// readFile returns the trimmed content of a file in a running container.
func (s *suite) readFile(id, path string) string {
	s.Helper()
	got, err := s.ExecSync(s.ctx, &runtimeapi.ExecSyncRequest{ContainerId: id, Cmd: []string{"cat", path}, Timeout: 60})
	require.NoError(s, err)
	require.Zero(s, got.GetExitCode(), string(got.GetStderr()))
	return strings.TrimSpace(string(got.GetStdout()))
}

func (s *suite) resize(id string, to *runtimeapi.LinuxContainerResources) error {
	_, err := s.UpdateContainerResources(s.ctx, &runtimeapi.UpdateContainerResourcesRequest{ContainerId: id, Linux: to})
	return err
}
