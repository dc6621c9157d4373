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

// Driver is who manages the groups: the files of the kernel are written by the
// agent and the runtime themselves, or systemd is asked to.
type Driver string

// The drivers.
const (
	Cgroupfs Driver = "cgroupfs"
	Systemd  Driver = "systemd"
)

// The groups of the classes. Guaranteed pods are in the root of all.
const (
	burstable  = "burstable"
	bestEffort = "besteffort"
)

// podPrefix begins the name of a pod's group.
const podPrefix = "pod"

const sliceSuffix = ".slice"

// Name is the way to a group from the top of a hierarchy.
type Name []string

// RootName reads a path such as /nodelet.
func RootName(root string) Name {
	return Name(strings.FieldsFunc(root, func(r rune) bool { return r == '/' }))
}

// DefaultRoot returns the root for an agent with this root directory. The usual
// one gets a name that people recognise. Another one gets a name of its own: two
// agents on one machine would take each other's pods for leftovers.
func DefaultRoot(rootDirectory, usual string) string {
	rootDirectory = path.Clean(rootDirectory)
	if rootDirectory == usual {
		return "/nodelet"
	}
	sum := sha256.Sum256([]byte(rootDirectory))
	return "/nodelet_" + hex.EncodeToString(sum[:4])
}

// Below returns the name of a group in this one.
func (n Name) Below(last string) Name { return append(slices.Clip(n), last) }

// Path returns the way to the group as the runtime is told it, and as it is in the
// file system. The names of slices tell their parents too.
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

// unit returns the name of the slice.
func (n Name) unit() string {
	parts := make([]string, len(n))
	for i, part := range n {
		parts[i] = escape(part)
	}
	return strings.Join(parts, "-") + sliceSuffix
}

// escape keeps systemd from taking a name for that of a group below another.
func escape(part string) string { return strings.ReplaceAll(part, "-", "_") }

// last returns the name of the group's directory.
func (n Name) last(d Driver) string { return path.Base(n.Path(d)) }

// PodName returns the group of a pod.
func PodName(root Name, p *corev1.Pod) Name {
	return classNames(root)[qos.GetPodQOS(p)].Below(podPrefix + string(p.UID))
}

// podNames returns where the group of a pod can be: of one that is known by its
// UID alone it is not known which class it had.
func podNames(root Name, uid types.UID) []Name {
	var names []Name
	for _, class := range classNames(root) {
		names = append(names, class.Below(podPrefix+string(uid)))
	}
	return names
}

// classNames returns the group of each class.
func classNames(root Name) map[corev1.PodQOSClass]Name {
	return map[corev1.PodQOSClass]Name{
		corev1.PodQOSGuaranteed: root,
		corev1.PodQOSBurstable:  root.Below(burstable),
		corev1.PodQOSBestEffort: root.Below(bestEffort),
	}
}

// isPod reports whether a directory below the group of a class is a pod's.
func isPod(class Name, dir string, d Driver) bool {
	if d == Systemd {
		return strings.HasPrefix(dir, strings.TrimSuffix(class.unit(), sliceSuffix)+"-"+podPrefix) && strings.HasSuffix(dir, sliceSuffix)
	}
	return strings.HasPrefix(dir, podPrefix)
}
