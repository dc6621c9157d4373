package workerdeps

import (
	"context"
	"errors"
	"os"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/housekeeping"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
)

// Volumes implements podworkers.Volumes: the volume manager, with the hosts file and expanded subpaths.
type Volumes struct {
	*volumes.Manager
	Client        *runtime.Client
	Cgroups       *cgroups.Manager
	Images        *images.Manager
	Services      *proxy.Proxy
	ClusterDomain string
}

// TearDown removes the cgroup and volumes of a terminated pod.
func (v Volumes) TearDown(ctx context.Context, uid types.UID) error {
	v.Images.Forget(uid)
	return housekeeping.TearDown(ctx, v.Cgroups, v.Manager, uid)
}

// Mounts prepares and returns the mounts of a container.
func (v Volumes) Mounts(ctx context.Context, p *corev1.Pod, container string, attempt uint32, ips []string) ([]pod.Mount, error) {
	r := volumes.Request{Pod: p, Container: container, Attempt: attempt}
	if hasSubPathExpr(p, container) {
		var err error
		if r.SubPaths, err = v.Client.SubPaths(p, container, ips); err != nil {
			return nil, err
		}
	}
	if !p.Spec.HostNetwork && len(ips) == 0 {
		return v.Manager.Mounts(ctx, r)
	}
	v.Services.AwaitDNS(ctx, p, ips) // the container's first query must not be rejected
	for names := v.Services.Hosts(p.Namespace); ; {
		var err error
		if r.HostsText, err = HostsText(p, ips, names, v.ClusterDomain); err != nil {
			return nil, err
		}
		mounts, err := v.Manager.Mounts(ctx, r)
		// An update of the names is lost if it came before the file existed.
		before := names
		if names = v.Services.Hosts(p.Namespace); err != nil || names == before {
			return mounts, err
		}
	}
}

func hasSubPathExpr(p *corev1.Pod, container string) bool {
	c, _ := pod.Find(&p.Spec, container)
	return c != nil && slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.SubPathExpr != "" })
}

// HostsText returns the content of a pod's hosts file.
func HostsText(p *corev1.Pod, ips []string, services, clusterDomain string) (string, error) {
	var node []byte
	if p.Spec.HostNetwork {
		var err error
		if node, err = readlimit.File("/etc/hosts", readlimit.System); err != nil && !errors.Is(err, os.ErrNotExist) {
			return "", pod.Errorf(pod.ClassUnknown, convert.ReasonContainerConfig, "cannot read the hosts file of the node: %w", err)
		}
	}
	text := convert.HostsFile(p, ips, string(node), clusterDomain)
	if services != "" {
		text += "\n# Services.\n" + services
	}
	return text, nil
}
