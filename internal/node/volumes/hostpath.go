package volumes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	corev1 "k8s.io/api/core/v1"
)

// hostPathPlugin mounts a path of the host.
type hostPathPlugin struct{}

func (hostPathPlugin) setUp(_ context.Context, _ *corev1.Pod, v *corev1.Volume) error {
	return checkHostPath(v.Name, v.HostPath)
}

func (hostPathPlugin) source(_ context.Context, _ *corev1.Pod, v *corev1.Volume) (source, error) {
	return source{path: v.HostPath.Path}, nil
}

// checkHostPath checks or creates the path as its type requires. Without a type, the runtime handles a missing path.
func checkHostPath(volume string, h *corev1.HostPathVolumeSource) error {
	if h.Type == nil || *h.Type == corev1.HostPathUnset {
		return nil
	}
	info, err := os.Stat(h.Path)
	if errors.Is(err, fs.ErrNotExist) {
		switch *h.Type {
		case corev1.HostPathDirectoryOrCreate:
			if err := os.MkdirAll(h.Path, 0o755); err != nil {
				return setUpError(volume, "cannot create the host directory %s: %w", h.Path, err)
			}
			return nil
		case corev1.HostPathFileOrCreate:
			return createFile(volume, h.Path)
		default:
			return setUpError(volume, "host path %s must be %s, but does not exist", h.Path, describeHostPathType(*h.Type))
		}
	}
	if err != nil {
		return setUpError(volume, "cannot stat host path %s: %w", h.Path, err)
	}
	if want, got := describeHostPathType(*h.Type), describeFileType(info.Mode()); want != got {
		return setUpError(volume, "host path %s must be %s, but is %s", h.Path, want, got)
	}
	return nil
}

// createFile creates an empty file; its directory must exist.
func createFile(volume, path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return setUpError(volume, "cannot create the host file %s: %w", path, err)
	}
	if err := f.Close(); err != nil {
		return setUpError(volume, "cannot create the host file %s: %w", path, err)
	}
	return nil
}

// describeHostPathType describes the required file type, in the terms of describeFileType.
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

func describeFileType(mode fs.FileMode) string {
	switch {
	case mode.IsDir():
		return "a directory"
	case mode.IsRegular():
		return "a file"
	case mode&fs.ModeSocket != 0:
		return "a socket"
	case mode&fs.ModeCharDevice != 0:
		return "a character device"
	case mode&fs.ModeDevice != 0:
		return "a block device"
	case mode&fs.ModeNamedPipe != 0:
		return "a pipe"
	}
	return "something else"
}
