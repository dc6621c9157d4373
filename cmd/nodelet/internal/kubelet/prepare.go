package kubelet

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/moby/sys/mountinfo"

	"nodelet.dev/nodelet/internal/node/volumes/csi"
)

// Prepare checks that the root directory has no pods or volumes of a real kubelet, and creates the directories that CSI
// drivers and device plug-ins mount.
func Prepare(root string) error {
	if err := cmp.Or(checkNoKubeletPods(filepath.Join(root, "pods")), checkNoKubeletVolumes(root)); err != nil {
		return err
	}
	for _, name := range []string{"pods", "plugins", "plugins_registry", "device-plugins", "pod-resources"} {
		if err := os.MkdirAll(filepath.Join(root, name), 0o750); err != nil {
			return fmt.Errorf("cannot create the kubelet's directories: %w", err)
		}
	}
	return nil
}

// checkNoKubeletPods protects a real kubelet's pods from housekeeping, which would remove their directories, mounted
// volumes and cgroups as orphans. Only the kubelet creates a plugins directory for each pod.
func checkNoKubeletPods(pods string) error {
	entries, err := os.ReadDir(pods)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot check for the pods of a previous kubelet: %w", err)
	}
	for _, e := range entries {
		if _, err := os.Lstat(filepath.Join(pods, e.Name(), "plugins")); err == nil {
			return fmt.Errorf("cannot start: %s belongs to a pod of the previous kubelet, which nodelet cannot adopt; "+
				"see \"Replace a kubelet\" in: nodelet help clusters", filepath.Join(pods, e.Name()))
		}
	}
	return nil
}

// checkNoKubeletVolumes finds CSI volumes that are mounted although nodelet has never recorded one. It would drop them
// from status.volumesInUse, and the cluster would detach a mounted disk.
func checkNoKubeletVolumes(root string) error {
	if _, err := os.Lstat(filepath.Join(root, csi.RecordDir)); err == nil {
		return nil
	}
	dir, err := filepath.EvalSymlinks(filepath.Join(root, csi.PluginDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var mounts []*mountinfo.Info
	if err == nil {
		mounts, err = mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	}
	if err != nil {
		return fmt.Errorf("cannot check for the volumes of a previous kubelet: %w", err)
	}
	for _, m := range mounts {
		if m.Mountpoint != dir {
			return fmt.Errorf("cannot start: %s is a CSI volume of the previous kubelet, and is still mounted; "+
				"see \"Replace a kubelet\" in: nodelet help clusters", m.Mountpoint)
		}
	}
	return nil
}
