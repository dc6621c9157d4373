package fakecri

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// unlimited is the value of an unset memory.limit_in_bytes with 4 KiB pages.
const unlimited = 9223372036854771712

// UpdateContainerResources implements CRI. Zero fields are left unchanged, and the container need not be running. As
// with runc on cgroup v1, a memory limit below the current usage fails the whole call.
func (s *Server) UpdateContainerResources(
	_ context.Context, r *runtimeapi.UpdateContainerResourcesRequest,
) (*runtimeapi.UpdateContainerResourcesResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, err := s.findContainerLocked(r.GetContainerId())
	if err != nil {
		return nil, err
	}
	requested := r.GetLinux()
	if limit := requested.GetMemoryLimitInBytes(); c.process != nil && limit > 0 && limit < c.process.memoryBytes.Load() {
		return nil, status.Errorf(codes.Unknown,
			"cannot update the resources of container %q: unable to set memory limit to %d: device or resource busy", c.id, limit)
	}
	if c.resources == nil {
		c.resources = &runtimeapi.LinuxContainerResources{}
	}
	score := c.resources.GetOomScoreAdj()
	// proto.Merge appends to lists, which would keep removed entries.
	if requested.GetHugepageLimits() != nil {
		c.resources.HugepageLimits = nil
	}
	if requested != nil {
		proto.Merge(c.resources, requested)
	}
	c.resources.OomScoreAdj = score // containerd never updates it
	if requested.GetMemoryLimitInBytes() > 0 && requested.GetMemorySwapLimitInBytes() == 0 {
		c.resources.MemorySwapLimitInBytes = requested.GetMemoryLimitInBytes()
	}
	c.writeLimits()
	return &runtimeapi.UpdateContainerResourcesResponse{}, nil
}

// writeLimits writes a running container's cgroup v1 files.
func (c *container) writeLimits() {
	if c.process == nil {
		return
	}
	value := func(file string, set, unset int64) {
		if set == 0 {
			set = unset
		}
		c.files.put("/sys/fs/cgroup/"+file, fmt.Sprintln(set))
	}
	value("memory/memory.limit_in_bytes", c.resources.GetMemoryLimitInBytes(), unlimited)
	value("cpu/cpu.shares", c.resources.GetCpuShares(), 1024)
	value("cpu/cpu.cfs_quota_us", c.resources.GetCpuQuota(), -1)
	value("cpu/cpu.cfs_period_us", c.resources.GetCpuPeriod(), 100_000)
}

// UseMemory sets the reported memory usage of a running container.
func (s *Server) UseMemory(containerID string, bytes int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, err := s.findContainerLocked(containerID)
	if err != nil {
		return err
	}
	if c.process == nil {
		return fmt.Errorf("cannot set the memory usage of container %q: it is in state %s", c.id, c.state)
	}
	c.process.memoryBytes.Store(bytes)
	return nil
}
