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
	mounter := v.withServicesOf(p)
	mounts, err := mounter.Mounts(ctx, p, container, attempt, ips)
	if err != nil {
		return nil, err
	}
	return mounts, v.catchUpHosts(p, mounter.ServiceHosts)
}

// ResetHosts writes the whole hosts file of a pod.
func (v Volumes) ResetHosts(ctx context.Context, p *corev1.Pod, ips []string) error {
	mounter := v.withServicesOf(p)
	if err := mounter.ResetHosts(ctx, p, ips); err != nil {
		return err
	}
	return v.catchUpHosts(p, mounter.ServiceHosts)
}

func (v Volumes) withServicesOf(p *corev1.Pod) volumes.Mounter {
	v.ServiceHosts = v.Services.Hosts(p.Namespace)
	return v.Mounter
}

// catchUpHosts repeats an update of the Services that has come just before the whole hosts file was written.
func (v Volumes) catchUpHosts(p *corev1.Pod, written string) error {
	for {
		current := v.Services.Hosts(p.Namespace)
		if current == written {
			return nil
		}
		if err := v.UpdateHosts(p, current); err != nil {
			return pod.Errorf(pod.ClassUnknown, volumes.ReasonFailedMount, "cannot update the hosts file of pod %s: %w", pod.KeyOf(p), err)
		}
		written = current
	}
}
