package eviction

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// Signal is an eviction signal.
type Signal string

// Node eviction signals. AllocatableMemory covers all pods together, and uses Memory's threshold.
const (
	Memory            Signal = "memory.available"
	AllocatableMemory Signal = "allocatableMemory.available"
	NodeFS            Signal = "nodefs.available"
	NodeFSInodes      Signal = "nodefs.inodesFree"
	ImageFS           Signal = "imagefs.available"
	ImageFSInodes     Signal = "imagefs.inodesFree"
	PIDs              Signal = "pid.available"
)

// The signals for a pod's own limits, named as in the kubelet's metrics.
const (
	EmptyDirLimit  Signal = "emptydirfs.limit"
	PodLimit       Signal = "ephemeralpodfs.limit"
	ContainerLimit Signal = "ephemeralcontainerfs.limit"
)

// Signals returns the node signals by urgency. Memory is first, to preempt the OOM killer.
func Signals() []Signal {
	return []Signal{Memory, AllocatableMemory, NodeFS, NodeFSInodes, ImageFS, ImageFSInodes, PIDs}
}

// Condition returns the node condition for a signal, or "" for a pod limit.
func (s Signal) Condition() corev1.NodeConditionType {
	switch s {
	case Memory, AllocatableMemory:
		return corev1.NodeMemoryPressure
	case NodeFS, NodeFSInodes, ImageFS, ImageFSInodes:
		return corev1.NodeDiskPressure
	case PIDs:
		return corev1.NodePIDPressure
	case EmptyDirLimit, PodLimit, ContainerLimit:
	}
	return ""
}

// IsDiskPressure reports whether s is a disk pressure signal.
func (s Signal) IsDiskPressure() bool { return s.Condition() == corev1.NodeDiskPressure }

// IsPodLimit reports whether s is a pod limit rather than a node signal.
func (s Signal) IsPodLimit() bool { return s == EmptyDirLimit || s == PodLimit || s == ContainerLimit }

// Resource returns the kubelet's name for the starved resource.
func (s Signal) Resource() string {
	switch s {
	case Memory, AllocatableMemory:
		return string(corev1.ResourceMemory)
	case NodeFSInodes, ImageFSInodes:
		return "inodes"
	case PIDs:
		return "pids"
	case NodeFS, ImageFS, EmptyDirLimit, PodLimit, ContainerLimit:
	}
	return string(corev1.ResourceEphemeralStorage)
}

// format formats a value for people.
func (s Signal) format(n int64) string {
	if r := s.Resource(); r == "inodes" || r == "pids" {
		return s.formatQuantity(n)
	}
	return printable.Bytes(n)
}

// formatQuantity formats a value as a Quantity, as in the kubelet's eviction message.
func (s Signal) formatQuantity(n int64) string {
	if r := s.Resource(); r == "inodes" || r == "pids" {
		return resource.NewQuantity(n, resource.DecimalSI).String()
	}
	return resource.NewQuantity(n, resource.BinarySI).String()
}

// Threshold is an eviction threshold. A soft one takes effect after Grace.
type Threshold struct {
	Signal  Signal
	Hard    bool
	Below   pod.EvictionAmount
	Grace   time.Duration
	Reclaim pod.EvictionAmount
}

// id returns the threshold's key in History.
func (t Threshold) id() string {
	if t.Hard {
		return string(t.Signal)
	}
	return string(t.Signal) + "/soft"
}

// WithAllocatable adds an AllocatableMemory copy of each Memory threshold. Its percentages refer to allocatable memory.
func WithAllocatable(thresholds []Threshold) []Threshold {
	out := slices.Clone(thresholds)
	for _, t := range thresholds {
		if t.Signal == Memory {
			t.Signal = AllocatableMemory
			out = append(out, t)
		}
	}
	return out
}

// sorted orders thresholds by signal urgency, hard before soft.
func sorted(thresholds []Threshold) []Threshold {
	order := Signals()
	rank := func(t Threshold) int {
		soft := 0
		if !t.Hard {
			soft = 1
		}
		return 2*slices.Index(order, t.Signal) + soft
	}
	sorted := slices.Clone(thresholds)
	slices.SortStableFunc(sorted, func(a, b Threshold) int { return cmp.Compare(rank(a), rank(b)) })
	return sorted
}
