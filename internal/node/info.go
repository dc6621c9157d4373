package node

import (
	"fmt"
	"maps"
	"os"
	goruntime "runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Info holds the node properties that are constant while the agent runs.
type Info struct {
	Name   string // of the node, in lower case
	BootID string
	Kernel string // the release of Linux, such as 6.1.0-18-amd64
	// Allocatable equals Capacity until reservations are subtracted.
	Capacity    corev1.ResourceList
	Allocatable corev1.ResourceList
	MemoryBytes int64
	SwapBytes   int64
	// MinOOMScoreAdj is the lowest oom_score_adj that the agent can set.
	MinOOMScoreAdj int64
}

// ReadInfo collects the node's properties. An empty name means the host name.
func ReadInfo(name string) (Info, error) {
	i := Info{Name: strings.ToLower(name)}
	if i.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return i, fmt.Errorf("cannot read the host name: %w", err)
		}
		i.Name = strings.ToLower(host)
	}
	id, err := readlimit.File("/proc/sys/kernel/random/boot_id", readlimit.System)
	if err != nil {
		return i, fmt.Errorf("cannot read the boot ID: %w", err)
	}
	i.BootID = strings.TrimSpace(string(id))
	var uname unix.Utsname
	if err := unix.Uname(&uname); err != nil {
		return i, fmt.Errorf("cannot read the kernel release: %w", err)
	}
	i.Kernel = unix.ByteSliceToString(uname.Release[:])
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return i, fmt.Errorf("cannot read the memory size: %w", err)
	}
	i.MemoryBytes = int64(info.Totalram) * int64(info.Unit)
	i.SwapBytes = int64(info.Totalswap) * int64(info.Unit)
	i.Capacity = corev1.ResourceList{
		corev1.ResourceCPU:    *resource.NewQuantity(int64(goruntime.NumCPU()), resource.DecimalSI),
		corev1.ResourceMemory: *resource.NewQuantity(i.MemoryBytes, resource.BinarySI),
	}
	maps.Copy(i.Capacity, hugepages("/sys/kernel/mm/hugepages"))
	i.Allocatable = i.Capacity
	i.MinOOMScoreAdj, err = minOOMScoreAdj()
	return i, err
}

// minOOMScoreAdj returns -1000 with CAP_SYS_RESOURCE, and otherwise the agent's own oom_score_adj.
func minOOMScoreAdj() (int64, error) {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&header, &data[0]); err != nil {
		return 0, fmt.Errorf("cannot read the agent's capabilities: %w", err)
	}
	if data[unix.CAP_SYS_RESOURCE/32].Effective&(1<<(unix.CAP_SYS_RESOURCE%32)) != 0 {
		return -1000, nil
	}
	text, err := readlimit.File("/proc/self/oom_score_adj", readlimit.System)
	if err != nil {
		return 0, fmt.Errorf("cannot read the agent's oom_score_adj: %w", err)
	}
	score, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("cannot read the agent's oom_score_adj: %w", err)
	}
	return score, nil
}
