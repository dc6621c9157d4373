package pod

import (
	"cmp"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
)

// Mount is a host path or an image mounted into a container.
type Mount struct {
	HostPath string
	// Image, if set, is mounted instead of HostPath. ImageRef is its resolved reference, and ImageSubPath a path within
	// it.
	Image, ImageRef, ImageSubPath string

	ContainerPath string
	ReadOnly      bool
	// RecursiveReadOnly applies ReadOnly to submounts. Empty means Disabled.
	RecursiveReadOnly corev1.RecursiveReadOnlyMode
	Propagation       corev1.MountPropagationMode
	// SkipSELinuxRelabel exempts HostPath from SELinux relabelling.
	SkipSELinuxRelabel bool `json:"-"`

	// DevicePermissions, if set, makes HostPath a device node that the container gets at ContainerPath
	// instead of a bind mount. It holds the letters r (read), w (write) and m (mknod).
	DevicePermissions string
}

// HostPort is a host port requested by a pod.
type HostPort struct {
	IP       string // empty means every address
	Protocol corev1.Protocol
	Port     int32
}

// HostPorts returns the host ports of all containers, sidecars and init
// containers included, without duplicates, in spec order.
func HostPorts(spec *corev1.PodSpec) []HostPort {
	var ports []HostPort
	seen := map[HostPort]bool{}
	for c := range Containers(spec) {
		for _, p := range c.Ports {
			hp := HostPort{IP: normalizeHostIP(p.HostIP), Protocol: cmp.Or(p.Protocol, corev1.ProtocolTCP), Port: p.HostPort}
			if hp.Port > 0 && !seen[hp] {
				seen[hp] = true
				ports = append(ports, hp)
			}
		}
	}
	return ports
}

// normalizeHostIP returns the canonical form of an IP, or "" for a wildcard address.
func normalizeHostIP(text string) string {
	ip, err := netip.ParseAddr(text)
	switch {
	case err != nil: // a legacy notation that Kubernetes still accepts
		return text
	case ip.Unmap().IsUnspecified():
		return ""
	}
	return ip.Unmap().String()
}
