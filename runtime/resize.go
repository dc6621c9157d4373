package runtime

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// ReasonResize is the reason of a failed resize.
const ReasonResize = "ResizeError"

// ResizeRequest describes an in-place resize of a running container.
type ResizeRequest struct {
	Pod  *corev1.Pod // has the desired resources
	Name string
	ID   string
	// Resource restricts the resize to cpu or memory. Empty means both.
	Resource corev1.ResourceName
	// Shrinks is set if the memory limit may decrease. The resize then fails while usage exceeds the new limit.
	Shrinks bool
}

// ResizeContainer gives a running container the cgroup settings that a new container would get.
func (c *Client) ResizeContainer(ctx context.Context, r ResizeRequest) error {
	key := pod.KeyOf(r.Pod)
	container, kind := pod.Find(&r.Pod.Spec, r.Name)
	if container == nil {
		return pod.Errorf(pod.ClassInvalid, ReasonResize, "cannot resize container %s of pod %s: the spec has no such container", r.Name, key)
	}
	node := c.node()
	resources := filterResources(convert.ContainerResources(r.Pod, container, kind, node), r.Resource)
	if c.options.Node.CPU.Unlimited && r.Resource != corev1.ResourceMemory {
		resources.CpuQuota = -1 // clears a quota that was set before CFS quotas were disabled
	}
	if limit := resources.GetMemoryLimitInBytes(); r.Shrinks && limit > 0 {
		if err := c.checkMemoryUsage(ctx, r, limit); err != nil {
			return err
		}
	}
	_, err := c.cri.UpdateContainerResources(ctx, &runtimeapi.UpdateContainerResourcesRequest{ContainerId: r.ID, Linux: resources})
	c.cache.invalidateContainer(r.ID) // even a failed call may have taken effect
	return wrapError(err, ReasonResize, "resize container %s of pod %s to %v", r.Name, key, pod.ResourcesOf(&container.Resources))
}

// filterResources clears the CPU settings for a memory resize, and the memory settings for a CPU resize. The runtime leaves
// zero fields unchanged.
func filterResources(r *runtimeapi.LinuxContainerResources, name corev1.ResourceName) *runtimeapi.LinuxContainerResources {
	if name == corev1.ResourceMemory {
		r.CpuShares, r.CpuQuota, r.CpuPeriod = 0, 0, 0
	}
	if name == corev1.ResourceCPU {
		r.MemoryLimitInBytes, r.Unified = 0, nil
	}
	return r
}

// checkMemoryUsage rejects a limit below the container's working set, which on cgroup v2 would trigger an OOM kill. It also
// fails if usage is unknown. Unlike the kubelet, it ignores reclaimable page cache, because counting the cache would keep a
// container that has read a few files from ever shrinking.
func (c *Client) checkMemoryUsage(ctx context.Context, r ResizeRequest, limit int64) error {
	response, err := c.cri.ContainerStats(ctx, &runtimeapi.ContainerStatsRequest{ContainerId: r.ID})
	if err != nil {
		return wrapError(err, ReasonResize, "get the memory usage of container %s of pod %s", r.Name, pod.KeyOf(r.Pod))
	}
	used := response.GetStats().GetMemory().GetWorkingSetBytes()
	if used == nil {
		return pod.Errorf(pod.ClassUnknown, ReasonResize,
			"cannot lower the memory limit of container %s of pod %s: the runtime does not report its usage", r.Name, pod.KeyOf(r.Pod))
	}
	if n := used.GetValue(); n >= uint64(limit) {
		return pod.Errorf(pod.ClassUnknown, ReasonResize, // tools match the kubelet's "below current usage" wording
			"cannot lower the memory limit of container %s of pod %s to %s: memory limit (%d) below current usage (%d); will retry",
			r.Name, pod.KeyOf(r.Pod), resource.NewQuantity(limit, resource.BinarySI), limit, n)
	}
	return nil
}

// ResizeSandbox reports a pod's new resources to the runtime. It does nothing if the runtime lacks the call, as containerd
// before 2.2 does. It also does nothing if the runtime has no record of the sandbox, as when containerd 2 runs a sandbox
// that 1.6 created. The call only informs the runtime's plug-ins: nodelet sets the pod's cgroup itself.
func (c *Client) ResizeSandbox(ctx context.Context, p *corev1.Pod, id string, desired Resources) error {
	resources, overhead := convert.PodResources(p, desired, c.options.Node.CPU)
	_, err := c.cri.UpdatePodSandboxResources(ctx, &runtimeapi.UpdatePodSandboxResourcesRequest{
		PodSandboxId: id, Resources: resources, Overhead: overhead,
	})
	if isUnimplemented(err) || isNotFound(err) {
		return nil
	}
	return wrapError(err, ReasonResize, "resize the sandbox of pod %s", pod.KeyOf(p))
}
