package node

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Availability is the available and total amount of a resource.
type Availability struct{ Available, Capacity int64 }

// MemoryAvailability returns the lower of MemAvailable and the kubelet's measure, capacity minus working set. The latter
// counts kernel reserves as available, so by the time it reaches a threshold the node may be thrashing and too slow to
// evict a pod.
func MemoryAvailability(capacity int64) (Availability, error) {
	return memoryAvailability("/proc/meminfo", "/sys/fs/cgroup/memory", capacity)
}

// memoryAvailability reads the working set from the root cgroup on v1, and from meminfo on v2, whose root has no usage file.
func memoryAvailability(meminfo, group string, capacity int64) (Availability, error) {
	const kibibyte = 1024
	fields, err := readFields(meminfo)
	if err != nil {
		return Availability{}, fmt.Errorf("cannot read the memory usage: %w", err)
	}
	used, inactiveFile := (fields["MemTotal:"]-fields["MemFree:"])*kibibyte, fields["Inactive(file):"]*kibibyte
	if cgroupUsage, err := readNumber(filepath.Join(group, "memory.usage_in_bytes")); err == nil {
		stat, err := readFields(filepath.Join(group, "memory.stat"))
		if err != nil {
			return Availability{}, fmt.Errorf("cannot read the memory usage: %w", err)
		}
		used, inactiveFile = cgroupUsage, stat["total_inactive_file"]
	} else if !errors.Is(err, fs.ErrNotExist) {
		return Availability{}, fmt.Errorf("cannot read the memory usage: %w", err)
	}
	available := capacity - max(0, used-inactiveFile)
	if memAvailable, ok := fields["MemAvailable:"]; ok {
		available = min(available, memAvailable*kibibyte)
	}
	return Availability{Available: max(0, available), Capacity: capacity}, nil
}

// PIDAvailability returns the available and total number of PIDs.
func PIDAvailability() (Availability, error) { return pidAvailability("/proc") }

func pidAvailability(proc string) (Availability, error) {
	limit, err := readNumber(filepath.Join(proc, "sys/kernel/pid_max"))
	if err != nil {
		return Availability{}, fmt.Errorf("cannot read the PID limit: %w", err)
	}
	if threads, err := readNumber(filepath.Join(proc, "sys/kernel/threads-max")); err == nil {
		limit = min(limit, threads)
	}
	// The fourth field is RUNNABLE/TOTAL.
	text, err := readlimit.File(filepath.Join(proc, "loadavg"), readlimit.System)
	if err != nil {
		return Availability{}, fmt.Errorf("cannot count processes: %w", err)
	}
	const taskCountsField = 3
	words := strings.Fields(string(text))
	if len(words) <= taskCountsField {
		return Availability{}, fmt.Errorf("cannot count processes: unexpected loadavg content %q", text)
	}
	_, count, _ := strings.Cut(words[taskCountsField], "/")
	n, err := strconv.ParseInt(count, 10, 64)
	if err != nil {
		return Availability{}, fmt.Errorf("cannot count processes: %w", err)
	}
	return Availability{Available: max(0, limit-n), Capacity: limit}, nil
}

func readNumber(path string) (int64, error) {
	text, err := readlimit.File(path, readlimit.System)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
}

// readFields reads a file of lines that begin with a name and a number.
func readFields(path string) (map[string]int64, error) {
	text, err := readlimit.File(path, readlimit.System)
	if err != nil {
		return nil, err
	}
	out := map[string]int64{}
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		if n, err := strconv.ParseInt(words[1], 10, 64); err == nil {
			out[words[0]] = n
		}
	}
	return out, nil
}
