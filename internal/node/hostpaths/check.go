package hostpaths

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/pod"
)

// RestoreWorkDir is the work directory of nodelet claims restore in a claim that cannot be exchanged.
// No pod starts on the claim while it exists.
const RestoreWorkDir = ".nodelet-restore"

// CheckNoInterruptedRestore refuses the directory of a claim that may have only a part of its files.
func CheckNoInterruptedRestore(dir string) error {
	if work := filepath.Join(dir, RestoreWorkDir); filetree.Exists(work) {
		return fmt.Errorf("nodelet claims restore was interrupted; repeat it, or remove %s to use the claim as it is", work)
	}
	return nil
}

// CheckVolume checks the path of a PersistentVolume as the kubelet does.
func CheckVolume(name string, v pv.Volume) error {
	if v.Type != pv.TypeLocal && v.Type != pv.TypeUnknown {
		return Check(name, &corev1.HostPathVolumeSource{Path: v.Path, Type: new(corev1.HostPathType(v.Type))})
	}
	info, err := os.Stat(v.Path)
	if err != nil {
		return awaitingPath(v.Path,
			pod.VolumeErrorf(name, "cannot use path %q of its PersistentVolume: %w; is the disk mounted?", v.Path, filetree.WithoutPath(err)))
	}
	if v.Type == pv.TypeLocal && info.Mode().Type() == fs.ModeDevice {
		return pod.VolumeErrorf(name, "path %q of its local PersistentVolume is a block device, which nodelet does not format or mount; "+
			"mount it on the node and use that directory", v.Path)
	}
	if v.Type == pv.TypeLocal && !info.IsDir() {
		return pod.VolumeErrorf(name, "path %q of its local PersistentVolume must be a directory, but is %s",
			v.Path, filetree.DescribeType(info.Mode()))
	}
	return nil
}

// Check checks or creates the path as its type requires. Without a type, the runtime handles a missing path.
func Check(volume string, h *corev1.HostPathVolumeSource) error {
	if h.Type == nil || *h.Type == corev1.HostPathUnset {
		return nil
	}
	info, err := os.Stat(h.Path)
	if errors.Is(err, fs.ErrNotExist) {
		switch *h.Type {
		case corev1.HostPathDirectoryOrCreate:
			if err := os.MkdirAll(h.Path, 0o755); err != nil {
				return pod.VolumeErrorf(volume, "cannot create the host directory %s: %w", h.Path, err)
			}
			return nil
		case corev1.HostPathFileOrCreate:
			return createFile(volume, h.Path)
		default:
			return awaitingPath(h.Path,
				pod.VolumeErrorf(volume, "host path %s must be %s, but does not exist", h.Path, describeHostPathType(*h.Type)))
		}
	}
	if err != nil {
		return awaitingPath(h.Path, pod.VolumeErrorf(volume, "cannot stat host path %s: %w", h.Path, err))
	}
	if want, got := describeHostPathType(*h.Type), filetree.DescribeType(info.Mode()); want != got {
		return awaitingPath(h.Path, pod.VolumeErrorf(volume, "host path %s must be %s, but is %s", h.Path, want, got))
	}
	return nil
}

// createFile creates an empty file; its directory must exist.
func createFile(volume, path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return pod.VolumeErrorf(volume, "cannot create the host file %s: %w", path, err)
	}
	if err := f.Close(); err != nil {
		return pod.VolumeErrorf(volume, "cannot create the host file %s: %w", path, err)
	}
	return nil
}

// describeHostPathType describes the required file type, in the terms of filetree.DescribeType.
func describeHostPathType(t corev1.HostPathType) string {
	switch t {
	case corev1.HostPathDirectory, corev1.HostPathDirectoryOrCreate:
		return "a directory"
	case corev1.HostPathFile, corev1.HostPathFileOrCreate:
		return "a file"
	case corev1.HostPathSocket:
		return "a socket"
	case corev1.HostPathCharDev:
		return "a character device"
	case corev1.HostPathBlockDev:
		return "a block device"
	default:
		return fmt.Sprintf("of type %q", t)
	}
}

// awaitingPath marks an error as the lack of a host path.
func awaitingPath(path string, err error) error {
	return pod.WithCause(err, pod.Cause{Awaited: pod.Awaited{Kind: pod.AwaitedHostPath, Name: path}})
}

// IsHostPath reports whether a volume is a path of the host. The plug-ins for CSI and NFS mount theirs in the background.
func IsHostPath(v pv.Volume) bool {
	return v.Path != "" && v.Type != pv.TypeCSI && v.Type != pv.TypeNFS
}
