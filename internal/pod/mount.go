package pod

import (
	"net/netip"

	corev1 "k8s.io/api/core/v1"
)

// Mount is a host path, or the files of an image, that a container sees at a path of
// its own.
type Mount struct {
	HostPath string
	// Image is what the author calls the image that is mounted instead of HostPath,
	// ImageRef what the runtime resolved that to, and ImageSubPath the path inside.
	Image, ImageRef, ImageSubPath string

	ContainerPath string
	ReadOnly      bool
	// RecursiveReadOnly says whether the mounts below HostPath are to be read-only as
	// well; empty is as Disabled.
	RecursiveReadOnly corev1.RecursiveReadOnlyMode
	Propagation       corev1.MountPropagationMode

	// DevicePermissions, if set, makes HostPath a device node that the container gets at ContainerPath
	// instead of a bind mount. It holds the letters r (read), w (write) and m (mknod).
	DevicePermissions string
}

// HostPort is one port of the node that a pod asks for.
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
	for _, list := range [][]corev1.Container{spec.InitContainers, spec.Containers} {
		for i := range list {
			for _, p := range list[i].Ports {
				hp := HostPort{IP: hostAddress(p.HostIP), Protocol: p.Protocol, Port: p.HostPort}
				if hp.Protocol == "" {
					hp.Protocol = corev1.ProtocolTCP
				}
				if hp.Port > 0 && !seen[hp] {
					seen[hp] = true
					ports = append(ports, hp)
				}
			}
		}
	}
	return ports
}

// hostAddress writes an address of the node in the one way that can be compared, and
// every address as nothing.
func hostAddress(text string) string {
	ip, err := netip.ParseAddr(text)
	switch {
	case err != nil: // the older ways of writing that Kubernetes takes too
		return text
	case ip.Unmap().IsUnspecified():
		return ""
	}
	return ip.Unmap().String()
}
