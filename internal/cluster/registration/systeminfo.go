package registration

import (
	"cmp"
	"path/filepath"
	goruntime "runtime"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/node"
)

// SystemInfo returns what does not change while the agent runs: the names of the machine, of its boot and of its
// software. Root is where the files of the machine are, "/" but for tests; what is not there stays empty, as in many
// containers and virtual machines. kubeletVersion is that of [Version].
func SystemInfo(root string, facts node.Facts, kubeletVersion string) corev1.NodeSystemInfo {
	machineID := line(root, "etc/machine-id")
	info := corev1.NodeSystemInfo{
		MachineID:       machineID,
		SystemUUID:      cmp.Or(line(root, "sys/class/dmi/id/product_uuid"), machineID),
		BootID:          facts.BootID,
		KernelVersion:   facts.Kernel,
		OSImage:         cmp.Or(prettyName(root, "etc/os-release"), prettyName(root, "usr/lib/os-release"), "Linux"),
		KubeletVersion:  kubeletVersion,
		OperatingSystem: goruntime.GOOS,
		Architecture:    goruntime.GOARCH,
	}
	if facts.SwapBytes > 0 {
		info.Swap = &corev1.NodeSwapStatus{Capacity: &facts.SwapBytes}
	}
	return info
}

// prettyName returns how a distribution calls itself, from its os-release file.
func prettyName(root, file string) string {
	text, err := readlimit.File(filepath.Join(root, file), readlimit.System)
	if err != nil {
		return ""
	}
	for l := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(l), "PRETTY_NAME="); ok {
			return strings.Trim(value, `"'`)
		}
	}
	return ""
}

// line returns the content of a file that has one line.
func line(root, file string) string {
	text, err := readlimit.File(filepath.Join(root, file), readlimit.System)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(text))
}
