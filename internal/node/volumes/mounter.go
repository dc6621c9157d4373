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
	// ServiceHosts returns the lines of Services for the hosts files of a namespace. It may be nil.
	ServiceHosts func(namespace string) string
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
	if r.HostsText, err = m.hostsText(p, ips); err != nil {
		return nil, err
	}
	return m.Manager.Mounts(ctx, r)
}

// ResetHosts writes the whole hosts file of a pod, and so undoes the edits of its containers.
func (m Mounter) ResetHosts(_ context.Context, p *corev1.Pod, ips []string) error {
	text, err := m.hostsText(p, ips)
	if err != nil || text == nil {
		return err
	}
	if err := m.resetHosts(p.UID, text); err != nil {
		return pod.Errorf(pod.ClassUnknown, pod.ReasonFailedMount, "cannot write the hosts file of pod %s: %w", pod.KeyOf(p), err)
	}
	return nil
}

// hostsText returns the content of a pod's hosts file, or nil for a pod without an address.
func (m Mounter) hostsText(p *corev1.Pod, ips []string) (HostsText, error) {
	var node []byte
	if p.Spec.HostNetwork {
		var err error
		if node, err = readlimit.File("/etc/hosts", readlimit.System); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, pod.Errorf(pod.ClassUnknown, convert.ReasonContainerConfig, "cannot read the hosts file of the node: %w", err)
		}
	} else if len(ips) == 0 {
		return nil, nil
	}
	ownLines := convert.HostsFile(m.withSandboxName(p), ips, string(node), m.ClusterDomain)
	return func() string {
		services := ""
		if m.ServiceHosts != nil {
			services = m.ServiceHosts(p.Namespace)
		}
		if block := servicesBlock(p, ownLines, services); block != "" {
			return ownLines + "\n" + block
		}
		return ownLines
	}, nil
}
