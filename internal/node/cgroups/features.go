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

// Features are what the control groups of the machine can do with the memory of
// containers, beside a limit.
type Features struct {
	// OOMGroup says that all processes of a group can be killed as one, and Swap that
	// its swap can be limited; High that it can be slowed down before its limit, and
	// Reserve that some of its memory can be left to it when the machine runs short.
	OOMGroup, Swap, High, Reserve bool
}

// ReadFeatures looks at the control groups of this machine. Only version 2 has them;
// a machine with both has them where containers are not.
func ReadFeatures() Features {
	if !cgroups.IsCgroup2UnifiedMode() {
		return Features{}
	}
	return featuresBelow(mountPoint)
}

// featuresBelow looks for the files by which they are used. The root itself does not
// have them, and a kernel may be built or started without one of them: writing it
// would fail each container.
func featuresBelow(top string) Features {
	entries, err := os.ReadDir(top)
	if err != nil {
		return Features{}
	}
	has := func(file string) bool {
		return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
			_, err := os.Stat(filepath.Join(top, e.Name(), file))
			return e.IsDir() && err == nil
		})
	}
	return Features{
		OOMGroup: has(convert.FileOOMGroup), Swap: has(convert.FileSwapMax), High: has(convert.FileHigh),
		Reserve: has(convert.FileMin) && has(convert.FileLow),
	}
}

// HugepageSizes returns the sizes of the machine's huge pages as the kernel writes them,
// such as 2MB: none where control groups do not limit them.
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
