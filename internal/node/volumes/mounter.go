package volumes

import (
	"context"
	"errors"
	"os"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// Mounter is a [Manager] that also expands subpaths and generates the hosts file. It implements podworkers.Volumes.
type Mounter struct {
	*Manager
	// SubPaths expands the subPathExpr of each volume mount of a container.
	SubPaths      func(p *corev1.Pod, container string, podIPs []string) ([]string, error)
	ClusterDomain string
	// ServiceHosts are further lines for the hosts file.
	ServiceHosts string
}

// Mounts prepares and returns the mounts of a container.
func (m Mounter) Mounts(ctx context.Context, p *corev1.Pod, container string, attempt uint32, ips []string) (_ []pod.Mount, err error) {
	r := Request{Pod: p, Container: container, Attempt: attempt}
	c, _ := pod.Find(&p.Spec, container)
	if c != nil && slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.SubPathExpr != "" }) {
		// Expand with the pod's name in the manifest, not its mirror name, so that it keeps its data when the node
		// joins or leaves a cluster.
		if r.SubPaths, err = m.SubPaths(p, container, ips); err != nil {
			return nil, err
		}
	}
	if p.Spec.HostNetwork || len(ips) > 0 {
		if r.HostsText, err = HostsText(m.withSandboxName(p), ips, m.ServiceHosts, m.ClusterDomain); err != nil {
			return nil, err
		}
	}
	return m.Manager.Mounts(ctx, r)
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
		text += "\n# Services.\n" + shuffleHosts(services, p.UID)
	}
	return text, nil
}
