package workerdeps

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network/enforcer"
	"nodelet.dev/nodelet/internal/network/poddns"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/housekeeping"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
)

// Volumes implements podworkers.Volumes. It waits for the DNS server and NetworkPolicies before the mounts, and adds cgroups to the
// teardown.
type Volumes struct {
	volumes.Mounter
	Cgroups  *cgroups.Manager
	Images   *images.Manager
	Services *proxy.Proxy
	Policies *enforcer.Enforcer
	DNS      *poddns.Manager
}

// TearDown removes the cgroup and volumes of a terminated pod.
func (v Volumes) TearDown(ctx context.Context, uid types.UID) error {
	v.Images.Forget(uid)
	v.DNS.Forget(uid)
	v.Policies.Forget(uid)
	return housekeeping.TearDown(ctx, v.Cgroups, v.Manager, uid)
}

// Mounts prepares and returns the mounts of a container.
func (v Volumes) Mounts(ctx context.Context, p *corev1.Pod, container string, attempt uint32, ips []string) ([]pod.Mount, error) {
	if p.Spec.HostNetwork || len(ips) > 0 {
		v.Services.AwaitDNS(ctx, p, ips) // the container's first query must not be rejected
	}
	if err := v.Policies.Await(ctx, p, ips); err != nil { // its first packet must be filtered
		return nil, err
	}
	return v.Mounter.Mounts(ctx, p, container, attempt, ips)
}
