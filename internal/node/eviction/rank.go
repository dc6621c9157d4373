package eviction

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcehelper "k8s.io/component-helpers/resource"

	"nodelet.dev/nodelet/internal/pod"
)

// Usage is what something takes of a file system.
type Usage struct{ Bytes, Inodes int64 }

func (u *Usage) add(other Usage) {
	u.Bytes += other.Bytes
	u.Inodes += other.Inodes
}

// Container is what a container uses. RootFS is what it wrote over its image.
type Container struct {
	Name         string
	MemoryBytes  int64
	RootFS, Logs Usage
}

// Pod is a pod that runs, and what it uses.
type Pod struct {
	Pod         *corev1.Pod
	MemoryBytes int64
	Processes   int64
	Containers  []Container
	// Volumes are its emptyDirs on disk.
	Volumes map[string]Usage
	// Files are its hosts file and termination messages.
	Files Usage
}

// on returns what a pod takes of the file system that a signal is about. split says
// that the images, and with them what containers write, are on another one than the
// directories and the logs of pods.
func (p *Pod) on(s Signal, split bool) Usage {
	var u Usage
	images := s == ImageFS || s == ImageFSInodes
	for i := range p.Containers {
		if images || !split {
			u.add(p.Containers[i].RootFS)
		}
		if !images || !split {
			u.add(p.Containers[i].Logs)
		}
	}
	if !images || !split {
		u.add(p.Files)
		for _, v := range p.Volumes {
			u.add(v)
		}
	}
	return u
}

func request(p *corev1.Pod, name corev1.ResourceName) int64 {
	q := resourcehelper.PodRequests(p, resourcehelper.PodResourcesOptions{})[name]
	return q.Value()
}

// weight is what pods are compared by.
type weight struct {
	exceeds  bool
	priority int32
	amount   int64
}

func (p *Pod) weigh(s Signal, split bool) weight {
	w := weight{priority: pod.Priority(p.Pod)}
	switch s {
	case Memory, AllocatableMemory:
		w.amount = p.MemoryBytes - request(p.Pod, corev1.ResourceMemory)
		w.exceeds = w.amount > 0
	case PIDs:
		w.amount = p.Processes
	case NodeFSInodes, ImageFSInodes: // nobody asks for inodes
		w.amount = p.on(s, split).Inodes
		w.exceeds = w.amount > 0
	case NodeFS, ImageFS, EmptyDirLimit, PodLimit, ContainerLimit:
		w.amount = p.on(s, split).Bytes - request(p.Pod, corev1.ResourceEphemeralStorage)
		w.exceeds = w.amount > 0
	}
	return w
}

// Victim returns the pod that has to give way. Those that the node cannot do without
// never do.
func Victim(s Signal, split bool, pods []Pod) (Pod, bool) {
	pods = slices.DeleteFunc(slices.Clone(pods), func(p Pod) bool { return pod.Critical(p.Pod) })
	if len(pods) == 0 {
		return Pod{}, false
	}
	return slices.MinFunc(pods, func(a, b Pod) int { return compare(&a, &b, s, split) }), true
}

// compare orders pods, the one that gives way first in front.
func compare(a, b *Pod, s Signal, split bool) int {
	x, y := a.weigh(s, split), b.weigh(s, split)
	if x.exceeds != y.exceeds {
		if x.exceeds {
			return -1
		}
		return 1
	}
	return cmp.Or(cmp.Compare(x.priority, y.priority), cmp.Compare(y.amount, x.amount), pod.CompareKeys(pod.KeyOf(a.Pod), pod.KeyOf(b.Pod)))
}
