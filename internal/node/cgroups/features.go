package cgroups

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/cgroups"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/runtime/convert"
)

// Features are the optional memory controls that the host supports.
type Features struct {
	// These stand for memory.oom.group, memory.swap.max, memory.high, and memory.min with memory.low.
	OOMGroup, Swap, MemoryHigh, MemoryProtection bool
}

// ReadFeatures detects the host's features. They need cgroup v2; in hybrid mode, containers use v1.
func ReadFeatures() Features {
	if !cgroups.IsCgroup2UnifiedMode() {
		return Features{}
	}
	return detectFeatures(mountPoint)
}

// detectFeatures checks for the control files in child cgroups, because the root has none. A kernel may lack any of
// them, and writing a missing file would fail every container.
func detectFeatures(mountDir string) Features {
	entries, err := os.ReadDir(mountDir)
	if err != nil {
		return Features{}
	}
	has := func(file string) bool {
		return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
			_, err := os.Stat(filepath.Join(mountDir, e.Name(), file))
			return e.IsDir() && err == nil
		})
	}
	return Features{
		OOMGroup: has(convert.FileOOMGroup), Swap: has(convert.FileSwapMax), MemoryHigh: has(convert.FileHigh),
		MemoryProtection: has(convert.FileMin) && has(convert.FileLow),
	}
}

// HugepageSizes returns the huge page sizes in the kernel's format, such as 2MB, or nil without the hugetlb controller.
func HugepageSizes() []string {
	if !cgroups.IsCgroup2UnifiedMode() {
		if _, err := os.Stat(filepath.Join(mountPoint, "hugetlb")); err != nil {
			return nil
		}
		return cgroups.HugePageSizes()
	}
	text, err := readlimit.File(filepath.Join(mountPoint, "cgroup.controllers"), readlimit.System)
	if err != nil || !slices.Contains(strings.Fields(string(text)), "hugetlb") {
		return nil
	}
	return cgroups.HugePageSizes()
}
