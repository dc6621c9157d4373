package eviction

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcehelper "k8s.io/component-helpers/resource"

	"nodelet.dev/nodelet/internal/pod"
)

// Usage is file system usage.
type Usage struct{ Bytes, Inodes int64 }

func (u *Usage) add(other Usage) {
	u.Bytes += other.Bytes
	u.Inodes += other.Inodes
}

// Container is a container's usage. RootFS is its writable layer.
type Container struct {
	Name         string
	MemoryBytes  int64
	RootFS, Logs Usage
}

// Pod is a running pod and its usage.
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

// diskUsage returns a pod's usage of a signal's file system.
func (p *Pod) diskUsage(s Signal, dedicatedImageFS bool) Usage {
	var u Usage
	isImageFS := s == ImageFS || s == ImageFSInodes
	for i := range p.Containers {
		if isImageFS || !dedicatedImageFS {
			u.add(p.Containers[i].RootFS)
		}
		if !isImageFS || !dedicatedImageFS {
			u.add(p.Containers[i].Logs)
		}
	}
	if !isImageFS || !dedicatedImageFS {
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

type rankKey struct {
	exceeds  bool
	priority int32
	amount   int64
}

func (p *Pod) rank(s Signal, dedicatedImageFS bool) rankKey {
	w := rankKey{priority: pod.Priority(p.Pod)}
	switch s {
	case Memory, AllocatableMemory:
		w.amount = p.MemoryBytes - request(p.Pod, corev1.ResourceMemory)
		w.exceeds = w.amount > 0
	case PIDs:
		w.amount = p.Processes
	case NodeFSInodes, ImageFSInodes: // inodes cannot be requested
		w.amount = p.diskUsage(s, dedicatedImageFS).Inodes
		w.exceeds = w.amount > 0
	case NodeFS, ImageFS, EmptyDirLimit, PodLimit, ContainerLimit:
		w.amount = p.diskUsage(s, dedicatedImageFS).Bytes - request(p.Pod, corev1.ResourceEphemeralStorage)
		w.exceeds = w.amount > 0
	}
	return w
}

// Victim returns the pod to evict, which is never a critical pod.
func Victim(s Signal, dedicatedImageFS bool, pods []Pod) (Pod, bool) {
	pods = slices.DeleteFunc(slices.Clone(pods), func(p Pod) bool { return pod.Critical(p.Pod) })
	if len(pods) == 0 {
		return Pod{}, false
	}
	return slices.MinFunc(pods, func(a, b Pod) int { return compare(&a, &b, s, dedicatedImageFS) }), true
}

// compare sorts pods in eviction order.
func compare(a, b *Pod, s Signal, dedicatedImageFS bool) int {
	x, y := a.rank(s, dedicatedImageFS), b.rank(s, dedicatedImageFS)
	return cmp.Or(pod.CompareBool(y.exceeds, x.exceeds), cmp.Compare(x.priority, y.priority), cmp.Compare(y.amount, x.amount),
		pod.CompareKeys(pod.KeyOf(a.Pod), pod.KeyOf(b.Pod)))
}
