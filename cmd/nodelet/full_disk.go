package main

import (
	"errors"
	"syscall"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/internal/agent/pressure"
	"nodelet.dev/nodelet/internal/host"
	diskreserve "nodelet.dev/nodelet/internal/host/reserve"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// warnIfDiskFull explains why a command that changes pods may have no effect until its timeout.
func warnIfDiskFull(cmd *cobra.Command, _ []string) {
	const minBytes, minInodes = 1 << 20, 16 // more than the agent frees from its reserved disk space at a time
	l, err := loadConfig(cmd)
	if err != nil {
		return
	}
	disk, err := host.FileSystemOf(l.Config.RootDirectory)
	if err == nil && (disk.Total > 0 && disk.Free < minBytes || disk.Inodes > 0 && disk.InodesFree < minInodes) {
		printWarnings(cmd, []string{pressure.FullDiskMessage(l.Config.RootDirectory)})
	}
}

// commitDeletion commits a deletion. If the disk is full, it frees the agent's reserved disk space and retries, because
// deleting only some objects of a file rewrites that file.
func (f *manifestFlags) commitDeletion(cmd *cobra.Command, plan *manifests.Plan) error {
	err := f.commit(cmd, plan)
	if !errors.Is(err, syscall.ENOSPC) || !errors.Is(err, manifests.ErrUnchanged) {
		return err
	}
	if l, configErr := loadConfig(cmd); configErr == nil {
		root := l.Config.RootDirectory
		if same, _ := host.SameFileSystem(root, l.Config.StaticPodPath); same && diskreserve.Release(root) {
			err = f.commit(cmd, plan)
		}
	}
	if errors.Is(err, syscall.ENOSPC) {
		return errors.Join(err, errors.New("stop the pod that fills the disk with nodelet stop, or delete all objects of that file"))
	}
	return err
}
