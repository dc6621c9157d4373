package volumes

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	hostos "nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// This file writes a pod's hosts file, which its containers share and may edit. hosts_text.go has the content.

// hostsMax limits how much of a hosts file is read, because containers control its size.
const hostsMax = 4 << 20

func (m *Manager) hostsFile(uid types.UID) string { return filepath.Join(m.PodDir(uid), "etc-hosts") }

// HostsText returns the content of a pod's hosts file. It is called while no other write can happen, so that the content cannot be
// older than an update of the Services that it overwrites.
type HostsText func() string

// createHosts creates a pod's hosts file. It leaves an existing file alone, because the new container's predecessor may still run.
func (m *Manager) createHosts(uid types.UID, text HostsText) error {
	m.hostsMu.Lock()
	defer m.hostsMu.Unlock()
	if _, err := os.Lstat(m.hostsFile(uid)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return replaceFile(m.hostsFile(uid), []byte(text()), 0o644)
}

// resetHosts replaces the whole content of a pod's hosts file, if it has such a file.
func (m *Manager) resetHosts(uid types.UID, text HostsText) error {
	return m.editHosts(uid, func(string) string { return text() })
}

// UpdateHosts replaces the block of Services in a pod's hosts file, if it has such a file, and keeps all other lines.
func (m *Manager) UpdateHosts(p *corev1.Pod, services string) error {
	return m.editHosts(p.UID, func(old string) string { return withServicesReplaced(old, p, services) })
}

// editHosts writes in place, because the file is bind-mounted. Readers never see an empty file or truncated lines. A file that is
// larger than hostsMax is passed to edit as "", and stays if edit returns that unchanged.
func (m *Manager) editHosts(uid types.UID, edit func(old string) string) error {
	if err := checkUID(uid); err != nil {
		return err
	}
	m.hostsMu.Lock()
	defer m.hostsMu.Unlock()
	f, err := os.OpenFile(m.hostsFile(uid), os.O_RDWR|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	old, err := readlimit.All(f, hostsMax)
	if _, isTooLarge := errors.AsType[*readlimit.TooLargeError](err); isTooLarge {
		old, err = nil, nil
	}
	if next := edit(string(old)); err == nil && next != string(old) {
		err = hostos.Overwrite(f, len(old), []byte(next))
	}
	return errors.Join(err, f.Close())
}
