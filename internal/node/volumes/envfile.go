package volumes

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/pkg/kubelet/util/env"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
)

// envFileMax is the size from which on a file of variables is refused: the agent
// reads it, and a container can write what it likes.
const envFileMax = 1 << 20

// EnvValue returns the value of a variable in a file of an emptyDir, and whether the
// file is there and has it. An empty value is none, as for the kubelet. The
// file is opened inside the volume, wherever its links lead.
func (m *Manager) EnvValue(p *corev1.Pod, ref *corev1.FileKeySelector) (value string, found bool, err error) {
	if err := checkUID(p.UID); err != nil {
		return "", false, err
	}
	v, ok := findVolume(&p.Spec, ref.VolumeName)
	if !ok || !pod.IsEmptyDir(v) {
		return "", false, pod.Errorf(pod.ClassInvalid, "", "volume %q is no emptyDir of the pod", ref.VolumeName)
	}
	root, err := os.OpenRoot(m.emptyDir(p.UID, v.Name))
	if err != nil {
		return "", false, fmt.Errorf("cannot open volume %q: %w", v.Name, err)
	}
	file, err := root.OpenFile(ref.Path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err = errors.Join(err, root.Close()); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return "", false, nil
		}
		return "", false, fmt.Errorf("cannot open file %s of volume %q: %w", ref.Path, v.Name, err)
	}
	value, err = parseEnv(file, ref.Key)
	if err = errors.Join(err, file.Close()); err != nil {
		return "", false, fmt.Errorf("cannot read file %s of volume %q: %w", ref.Path, v.Name, err)
	}
	return value, value != "", nil
}

func parseEnv(file *os.File, key string) (string, error) {
	info, err := file.Stat()
	switch {
	case err != nil:
		return "", err
	case !info.Mode().IsRegular():
		return "", fmt.Errorf("it is %s", nameOfMode(info.Mode()))
	}
	text, err := readlimit.All(file, envFileMax)
	if err != nil {
		return "", err
	}
	// The parser wants a name, and reads to the end: of a copy, which no container makes
	// longer meanwhile.
	fd, err := unix.MemfdCreate("env", unix.MFD_CLOEXEC)
	if err != nil {
		return "", err
	}
	same := os.NewFile(uintptr(fd), "env")
	defer func() { _ = same.Close() }() // nothing is left of it
	if _, err := same.Write(text); err != nil {
		return "", err
	}
	return env.ParseEnv("/proc/self/fd/"+strconv.Itoa(fd), key)
}
