package workerdeps

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network/poddns"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/housekeeping"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
)

// Volumes implements podworkers.Volumes. It adds Service names to the hosts file, and cgroups to the teardown.
type Volumes struct {
	volumes.Mounter
	Cgroups  *cgroups.Manager
	Images   *images.Manager
	Services *proxy.Proxy
	DNS      *poddns.Manager
}

// TearDown removes the cgroup and volumes of a terminated pod.
func (v Volumes) TearDown(ctx context.Context, uid types.UID) error {
	v.Images.Forget(uid)
	v.DNS.Forget(uid)
	return housekeeping.TearDown(ctx, v.Cgroups, v.Manager, uid)
}

// Mounts prepares and returns the mounts of a container.
func (v Volumes) Mounts(ctx context.Context, p *corev1.Pod, container string, attempt uint32, ips []string) ([]pod.Mount, error) {
	if !p.Spec.HostNetwork && len(ips) == 0 { // there is no hosts file
		return v.Mounter.Mounts(ctx, p, container, attempt, ips)
	}
	v.Services.AwaitDNS(ctx, p, ips) // the container's first query must not be rejected
	for mounter := v.Mounter; ; {
		mounter.ServiceHosts = v.Services.Hosts(p.Namespace)
		mounts, err := mounter.Mounts(ctx, p, container, attempt, ips)
		// Retry if the Service host entries changed, because updates are dropped until the hosts file exists.
		if err != nil || mounter.ServiceHosts == v.Services.Hosts(p.Namespace) {
			return mounts, err
		}
	}
}
