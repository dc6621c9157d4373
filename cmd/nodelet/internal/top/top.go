// Package top turns a usage summary into the tables of kubectl top.
package top

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
)

// Sort orders.
const (
	ByCPU    = "cpu"
	ByMemory = "memory"
)

// Usage is the resource usage of the node, a pod or a container.
type Usage struct {
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	NanoCores uint64 `json:"cpuNanoCores"`
	// MemoryBytes is the working set.
	MemoryBytes uint64 `json:"memoryBytes"`
	// DiskBytes is the ephemeral storage of a pod, or the writable layer and the logs of a container. It is nil if it is unknown.
	DiskBytes  *uint64 `json:"diskBytes,omitempty"`
	Containers []Usage `json:"containers,omitempty"`
}

func usageOf(name string, cpu *statsapi.CPUStats, memory *statsapi.MemoryStats) Usage {
	u := Usage{Name: name}
	if cpu != nil && cpu.UsageNanoCores != nil {
		u.NanoCores = *cpu.UsageNanoCores
	}
	if memory != nil && memory.WorkingSetBytes != nil {
		u.MemoryBytes = *memory.WorkingSetBytes
	}
	return u
}

func sum(all []Usage) (total Usage) {
	for _, u := range all {
		total.NanoCores += u.NanoCores
		total.MemoryBytes += u.MemoryBytes
		total.DiskBytes = addKnown(total.DiskBytes, u.DiskBytes)
	}
	return total
}

// addKnown returns the sum of the sizes that are known, or nil if neither is.
func addKnown(a, b *uint64) *uint64 {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	return new(*a + *b)
}

func usedBytes(fs *statsapi.FsStats) *uint64 {
	if fs == nil {
		return nil
	}
	return fs.UsedBytes
}

// cpu rounds up, as kubectl does, so that only an idle process shows 0m.
func (u Usage) cpu() string    { return fmt.Sprintf("%dm", (u.NanoCores+1e6-1)/1e6) }
func (u Usage) memory() string { return fmt.Sprintf("%dMi", u.MemoryBytes>>20) }

func (u Usage) disk() string {
	if u.DiskBytes == nil {
		return "-"
	}
	return fmt.Sprintf("%dMi", *u.DiskBytes>>20)
}

// Pods returns the usage of those pods that have running containers. As with kubectl, CPU and memory are the sums of the containers.
func Pods(s *statsapi.Summary, pods []corev1.Pod, sortBy string) []Usage {
	out := []Usage{}
	for i := range s.Pods {
		p := &s.Pods[i]
		if len(p.Containers) == 0 || !slices.ContainsFunc(pods, func(o corev1.Pod) bool { return string(o.UID) == p.PodRef.UID }) {
			continue
		}
		containers := make([]Usage, len(p.Containers))
		for j, c := range p.Containers {
			containers[j] = usageOf(c.Name, c.CPU, c.Memory)
			containers[j].DiskBytes = addKnown(usedBytes(c.Rootfs), usedBytes(c.Logs))
		}
		u := sum(containers)
		u.DiskBytes = usedBytes(p.EphemeralStorage) // its emptyDirs belong to no container
		u.Namespace, u.Name, u.Containers = p.PodRef.Namespace, p.PodRef.Name, sorted(containers, sortBy)
		out = append(out, u)
	}
	return sorted(out, sortBy)
}

func sorted(all []Usage, by string) []Usage {
	slices.SortFunc(all, func(a, b Usage) int {
		larger := 0
		switch by {
		case ByCPU:
			larger = cmp.Compare(b.NanoCores, a.NanoCores)
		case ByMemory:
			larger = cmp.Compare(b.MemoryBytes, a.MemoryBytes)
		}
		return cmp.Or(larger, cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	return all
}

// PodRows returns a header and a tab-separated row for each pod or container, and optionally one for the total.
func PodRows(pods []Usage, containers, total bool) []string {
	names, blank := "NAMESPACE\tNAME", "\t"
	if containers {
		names, blank = "NAMESPACE\tPOD\tNAME", "\t\t"
	}
	rows := []string{names + "\tCPU(cores)\tMEMORY(bytes)\tDISK(bytes)"}
	add := func(names string, u Usage) { rows = append(rows, names+"\t"+u.cpu()+"\t"+u.memory()+"\t"+u.disk()) }
	for _, p := range pods {
		if !containers {
			add(p.Namespace+"\t"+p.Name, p)
			continue
		}
		for _, c := range p.Containers {
			add(p.Namespace+"\t"+p.Name+"\t"+c.Name, c)
		}
	}
	if total {
		add(blank+"total", sum(pods))
	}
	return rows
}

// Node returns the node's usage.
func Node(s *statsapi.Summary) Usage { return usageOf(s.Node.NodeName, s.Node.CPU, s.Node.Memory) }

// NodeRows returns a header and the node's row, with percentages of its capacity.
func NodeRows(s *statsapi.Summary, cores int) []string {
	u := Node(s)
	capacity := u.MemoryBytes
	if m := s.Node.Memory; m != nil && m.AvailableBytes != nil {
		capacity += *m.AvailableBytes
	}
	return []string{
		"NAME\tCPU(cores)\tCPU(%)\tMEMORY(bytes)\tMEMORY(%)",
		fmt.Sprintf("%s\t%s\t%d%%\t%s\t%d%%", u.Name, u.cpu(), u.NanoCores/1e7/uint64(cores), u.memory(), 100*u.MemoryBytes/max(capacity, 1)),
	}
}
