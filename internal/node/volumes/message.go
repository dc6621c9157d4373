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

// TerminationMessage returns the tail of an instance's message file, "" if there is none, or the text of a read error.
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

// readEnd returns the tail of a file, with one extra byte to detect truncation.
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
