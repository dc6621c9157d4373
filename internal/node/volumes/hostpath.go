package volumes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// absentDevicesDir holds, in a pod's directory, the empty directories that are mounted in place of absent devices.
const absentDevicesDir = "absent-devices"

// hostPathPlugin mounts a path of the host.
type hostPathPlugin struct{ *host }

func (hostPathPlugin) setUp(_ context.Context, _ *corev1.Pod, v *corev1.Volume) error {
	return checkHostPath(v.Name, v.HostPath)
}

// source checks the path again on a standalone node. The path may have gone since the pod was set up, and the runtime creates a
// directory for any missing path.
func (hp hostPathPlugin) source(_ context.Context, p *corev1.Pod, v *corev1.Volume) (source, error) {
	path := v.HostPath.Path
	if !hp.standalone || pod.FromCluster(p) {
		return source{path: path}, nil
	}
	if err := checkHostPath(v.Name, v.HostPath); err != nil {
		return source{}, &pod.Error{Class: pod.ClassMissing, Reason: ReasonFailedMount, Err: err} // so no revision is blamed
	}
	// The container sees an empty directory, as with the kubelet. A directory in /dev would keep the device from ever appearing.
	if isAbsentDevice(path) {
		path = filepath.Join(hp.PodDir(p.UID), absentDevicesDir, v.Name)
		if err := os.MkdirAll(path, 0o755); err != nil {
			return source{}, setUpError(v.Name, "cannot create an empty directory for the absent device %s: %w", v.HostPath.Path, err)
		}
	}
	return source{path: path}, nil
}

// isAbsentDevice reports whether a path is missing from the part of /dev that the kernel and udev manage.
func isAbsentDevice(path string) bool {
	path = followLinks(path)
	return isWithin(path, "/dev") && !isWithin(path, "/dev/shm", "/dev/hugepages", "/dev/mqueue") && !exists(path)
}

func requiresDevice(h *corev1.HostPathVolumeSource) bool {
	kind := ptr.Deref(h.Type, corev1.HostPathUnset)
	return kind == corev1.HostPathCharDev || kind == corev1.HostPathBlockDev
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
			return awaitingPath(h.Path, setUpError(volume, "host path %s must be %s, but does not exist", h.Path, describeHostPathType(*h.Type)))
		}
	}
	if err != nil {
		return awaitingPath(h.Path, setUpError(volume, "cannot stat host path %s: %w", h.Path, err))
	}
	if want, got := describeHostPathType(*h.Type), describeFileType(info.Mode()); want != got {
		return awaitingPath(h.Path, setUpError(volume, "host path %s must be %s, but is %s", h.Path, want, got))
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
