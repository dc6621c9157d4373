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

// SystemInfo returns the static part of status.nodeInfo. root is "/" except in tests. Missing files, as in many
// containers and VMs, leave their fields empty.
func SystemInfo(root string, nodeInfo node.Info, kubeletVersion string) corev1.NodeSystemInfo {
	machineID := readlimit.Text(filepath.Join(root, "etc/machine-id"))
	info := corev1.NodeSystemInfo{
		MachineID:       machineID,
		SystemUUID:      cmp.Or(readlimit.Text(filepath.Join(root, "sys/class/dmi/id/product_uuid")), machineID),
		BootID:          nodeInfo.BootID,
		KernelVersion:   nodeInfo.Kernel,
		OSImage:         cmp.Or(prettyName(root, "etc/os-release"), prettyName(root, "usr/lib/os-release"), "Linux"),
		KubeletVersion:  kubeletVersion,
		OperatingSystem: goruntime.GOOS,
		Architecture:    goruntime.GOARCH,
	}
	if nodeInfo.SwapBytes > 0 {
		info.Swap = &corev1.NodeSwapStatus{Capacity: &nodeInfo.SwapBytes}
	}
	return info
}

// prettyName returns PRETTY_NAME from an os-release file.
func prettyName(root, file string) string {
	for l := range strings.Lines(readlimit.Text(filepath.Join(root, file))) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(l), "PRETTY_NAME="); ok {
			return strings.Trim(value, `"'`)
		}
	}
	return ""
}
