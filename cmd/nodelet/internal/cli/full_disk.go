package cli

import (
	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/internal/agent/pressure"
	"nodelet.dev/nodelet/internal/host"
)

// WarnIfDiskFull explains why a command that changes pods may have no effect until its timeout.
func WarnIfDiskFull(cmd *cobra.Command, _ []string) {
	const minBytes, minInodes = 1 << 20, 16 // more than the agent frees from its reserved disk space at a time
	l, err := LoadConfig(cmd)
	if err != nil {
		return
	}
	disk, err := host.FileSystemOf(l.Config.RootDirectory)
	if err == nil && (disk.Total > 0 && disk.Free < minBytes || disk.Inodes > 0 && disk.InodesFree < minInodes) {
		PrintWarnings(cmd, pressure.FullDiskMessage(l.Config.RootDirectory))
	}
}
