package volumes

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	hostos "nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// hostsEndMarker ends the managed part of a hosts file. Lines that containers append are preserved.
const hostsEndMarker = "# End of what nodelet keeps up to date. Lines below this one stay.\n"

// Size limits for the file and its preserved lines, which containers control.
const (
	hostsMax         = 1 << 20
	maxAppendedBytes = 64 << 10
)

func (m *Manager) hostsFile(uid types.UID) string { return filepath.Join(m.PodDir(uid), "etc-hosts") }

// UpdateHosts rewrites a pod's managed hosts file, if it has one.
func (m *Manager) UpdateHosts(uid types.UID, text string) error {
	if err := checkUID(uid); err != nil {
		return err
	}
	err := updateHosts(m.hostsFile(uid), text)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// setUpHosts is UpdateHosts for a pod that needs the file.
func (m *Manager) setUpHosts(uid types.UID, text string) error {
	err := updateHosts(m.hostsFile(uid), text)
	if errors.Is(err, fs.ErrNotExist) {
		return replaceFile(m.hostsFile(uid), []byte(text+hostsEndMarker), 0o644)
	}
	return err
}

// updateHosts writes in place, because the file is bind-mounted. Readers never see an empty file or truncated lines.
func updateHosts(file, text string) error {
	f, err := os.OpenFile(file, os.O_RDWR|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	old, err := readlimit.All(f, hostsMax)
	padTo := len(old)
	if _, large := errors.AsType[*readlimit.TooLargeError](err); large {
		padTo, err = 0, nil // padding could not cover the rest of the file
	}
	_, appended, _ := bytes.Cut(old, []byte(hostsEndMarker))
	if len(appended) > maxAppendedBytes {
		appended = nil
	}
	next := append([]byte(text+hostsEndMarker), appended...)
	if err == nil && !bytes.Equal(old, next) {
		err = hostos.Overwrite(f, padTo, next)
	}
	return errors.Join(err, f.Close())
}
