package volumes

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
)

// TerminationMessage returns the end of what an instance wrote into its message
// file, "" when it wrote none. That the file cannot be read becomes the message.
func (m *Manager) TerminationMessage(uid types.UID, container string, attempt uint32) string {
	if err := checkUID(uid); err != nil {
		return err.Error()
	}
	text, err := readEnd(m.TerminationMessagePath(uid, container, attempt))
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	if err != nil {
		return fmt.Sprintf("cannot read the termination message: %v", err)
	}
	return pod.LastBytes(text, pod.MessageFileBytes)
}

// readEnd returns what counts of the end of a file, and a byte more where there
// is more: it tells that there is.
func readEnd(path string) (string, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return "", err
	}
	info, err := f.Stat()
	var data []byte
	if err == nil {
		start := max(info.Size()-pod.MessageFileBytes-1, 0)
		data, err = readlimit.All(io.NewSectionReader(f, start, pod.MessageFileBytes+1), pod.MessageFileBytes+1)
	}
	return string(data), errors.Join(err, f.Close())
}
