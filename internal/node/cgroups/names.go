package cgroups

import (
	"crypto/sha256"
	"encoding/hex"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/kubectl/pkg/util/qos"
)

// Driver is a cgroup driver.
type Driver string

// Cgroup drivers.
const (
	Cgroupfs Driver = "cgroupfs"
	Systemd  Driver = "systemd"
)

// The QoS cgroups. Guaranteed pods are directly under the root.
const (
	burstable  = "burstable"
	bestEffort = "besteffort"
)

const podPrefix = "pod"

const sliceSuffix = ".slice"

// Name is the path components of a cgroup.
type Name []string

// RootName parses a path such as /nodelet.
func RootName(root string) Name {
	return Name(strings.FieldsFunc(root, func(r rune) bool { return r == '/' }))
}

// DefaultRoot returns the root cgroup for a root directory. A non-default directory gets a hash suffix, so that two
// agents on a host do not treat each other's pods as orphans.
func DefaultRoot(rootDirectory, defaultDirectory string) string {
	rootDirectory = path.Clean(rootDirectory)
	if rootDirectory == defaultDirectory {
		return "/nodelet"
	}
	sum := sha256.Sum256([]byte(rootDirectory))
	return "/nodelet_" + hex.EncodeToString(sum[:4])
}

// Child returns the name of a child cgroup.
func (n Name) Child(last string) Name { return append(slices.Clip(n), last) }

// Path returns the cgroupfs path, which is also passed to the runtime. Slice names include their parents.
func (n Name) Path(d Driver) string {
	if d != Systemd {
		return "/" + path.Join(n...)
	}
	at := "/"
	for i := range n {
		at = path.Join(at, n[:i+1].unit())
	}
	return at
}

// unit returns the name of the systemd slice.
func (n Name) unit() string {
	parts := make([]string, len(n))
	for i, part := range n {
		parts[i] = escape(part)
	}
	return strings.Join(parts, "-") + sliceSuffix
}

// escape replaces dashes, which systemd treats as hierarchy separators.
func escape(part string) string { return strings.ReplaceAll(part, "-", "_") }

// dirName returns the name of the group's directory.
func (n Name) dirName(d Driver) string { return path.Base(n.Path(d)) }

// PodName returns a pod's cgroup.
func PodName(root Name, p *corev1.Pod) Name {
	return qosCgroupNames(root)[qos.GetPodQOS(p)].Child(podPrefix + string(p.UID))
}

// podNames returns a pod's possible cgroups, since a UID does not identify the QoS class.
func podNames(root Name, uid types.UID) []Name {
	var names []Name
	for _, class := range qosCgroupNames(root) {
		names = append(names, class.Child(podPrefix+string(uid)))
	}
	return names
}

// qosCgroupNames returns the cgroup of each QoS class.
func qosCgroupNames(root Name) map[corev1.PodQOSClass]Name {
	return map[corev1.PodQOSClass]Name{
		corev1.PodQOSGuaranteed: root,
		corev1.PodQOSBurstable:  root.Child(burstable),
		corev1.PodQOSBestEffort: root.Child(bestEffort),
	}
}

// isPod reports whether a child of a QoS cgroup is a pod cgroup.
func isPod(class Name, dir string, d Driver) bool {
	if d == Systemd {
		return strings.HasPrefix(dir, strings.TrimSuffix(class.unit(), sliceSuffix)+"-"+podPrefix) && strings.HasSuffix(dir, sliceSuffix)
	}
	return strings.HasPrefix(dir, podPrefix)
}
