package runtime

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// ContainerUsage is a container's resource usage as reported by the runtime.
type ContainerUsage struct {
	ID, Name string
	Attempt  uint32
	// CPUNanoseconds is the cumulative CPU time at MeasuredAt. MeasuredAt is zero unless the container is running.
	CPUNanoseconds uint64
	MeasuredAt     time.Time
	// MemoryBytes is the working set. UsedMemoryBytes adds inactive file pages, and RSSBytes is anonymous memory.
	MemoryBytes                 int64
	UsedMemoryBytes, RSSBytes   uint64
	PageFaults, MajorPageFaults uint64
	// WrittenBytes and WrittenInodes are the disk usage of the writable layer, not I/O counters. containerd samples the
	// usage every ten seconds.
	WrittenBytes, WrittenInodes int64
}

const statsTimeout = 5 * time.Second

// Usage returns container usage by pod UID. One hung shim blocks containerd's whole response, so after a timeout each
// pod is queried separately. The result is partial if there is an error.
func (c *Client) Usage(ctx context.Context, uids []types.UID) (map[types.UID][]ContainerUsage, error) {
	if len(uids) != 1 {
		all, err := c.usage(ctx, c.owner.selector(""))
		if pod.ClassOf(err) != pod.ClassDeadline || ctx.Err() != nil {
			return all, err
		}
	}
	var mu sync.Mutex // guards out and failures
	out := map[types.UID][]ContainerUsage{}
	var failures []error
	var group errgroup.Group
	group.SetLimit(8)
	for _, uid := range uids {
		group.Go(func() error {
			podUsage, err := c.usage(ctx, c.owner.selector(uid))
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(out, podUsage)
			failures = append(failures, err)
			return nil
		})
	}
	_ = group.Wait() // no goroutine returns an error
	return out, errors.Join(failures...)
}

func (c *Client) usage(ctx context.Context, selector map[string]string) (map[types.UID][]ContainerUsage, error) {
	ctx, done := context.WithTimeout(ctx, statsTimeout)
	defer done()
	filter := &runtimeapi.ContainerStatsFilter{LabelSelector: selector}
	list, err := c.cri.ListContainerStats(ctx, &runtimeapi.ListContainerStatsRequest{Filter: filter})
	if err != nil {
		return nil, wrapError(err, "", "list container stats")
	}
	out := map[types.UID][]ContainerUsage{}
	for _, s := range list.GetStats() {
		labels := s.GetAttributes().GetLabels()
		uid, own := c.owner.owns(s.GetAttributes())
		if !own {
			continue
		}
		cpu, memory := s.GetCpu(), s.GetMemory()
		used := ContainerUsage{
			ID: s.GetAttributes().GetId(), Name: labels[convert.LabelContainerName], Attempt: s.GetAttributes().GetMetadata().GetAttempt(),
			CPUNanoseconds:  cpu.GetUsageCoreNanoSeconds().GetValue(),
			UsedMemoryBytes: memory.GetUsageBytes().GetValue(), RSSBytes: memory.GetRssBytes().GetValue(),
			PageFaults: memory.GetPageFaults().GetValue(), MajorPageFaults: memory.GetMajorPageFaults().GetValue(),
			MemoryBytes:   int64(memory.GetWorkingSetBytes().GetValue()),
			WrittenBytes:  int64(s.GetWritableLayer().GetUsedBytes().GetValue()),
			WrittenInodes: int64(s.GetWritableLayer().GetInodesUsed().GetValue()),
		}
		if at := cpu.GetTimestamp(); at != 0 {
			used.MeasuredAt = time.Unix(0, at)
		}
		out[uid] = append(out[uid], used)
	}
	return out, nil
}
