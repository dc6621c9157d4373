package csi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/node/volumes/csi/lifecycle"
)

// maxRecordBytes limits the record of one volume with all its pods.
const maxRecordBytes = 16 << 20

// recordDir has one file for each volume. They lie beside the mounts that they describe, and not in the state file,
// which is replaced by an empty one when it is damaged.
func (o *Options) recordDir() string { return filepath.Join(o.Root, RecordDir) }

func (o *Options) recordPath(v *lifecycle.Volume) string {
	return filepath.Join(o.recordDir(), digest(string(uniqueName(v)))+".json")
}

// load reads the records. A volume whose record is unreadable is left alone, since unknown pods may use it.
func (m *Manager) load() {
	entries, err := os.ReadDir(m.o.recordDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.markDamaged(m.o.recordDir(), err)
	}
	for _, entry := range entries {
		path := filepath.Join(m.o.recordDir(), entry.Name())
		if staged, _ := filepath.Match(atomicfile.StagedPattern, entry.Name()); staged {
			_ = os.Remove(path) // an interrupted write; the next start tries again
			continue
		}
		var record lifecycle.Volume
		data, err := readlimit.File(path, maxRecordBytes)
		if err == nil {
			err = json.Unmarshal(data, &record)
		}
		if err == nil && (m.o.recordPath(&record) != path || slices.Contains(record.Publications, nil)) {
			err = errors.New("it does not describe its volume")
		}
		if err != nil {
			m.markDamaged(path, err)
			continue
		}
		v := m.add(record)
		v.stored = data
		if err := m.o.restoreLayout(&v.Volume); err != nil {
			m.o.Events.Node(corev1.EventTypeWarning, "FailedMount", fmt.Sprintf(
				"cannot write the metadata of CSI volume %s, which its driver may need: %v; correct that and restart nodelet", v.Handle, err))
		}
	}
}

func (m *Manager) markDamaged(path string, err error) {
	m.unreadableRecords[path] = fmt.Errorf(
		"cannot read the CSI volume record %s: %w; unmount the volume, delete the record and restart nodelet",
		path, err)
	m.o.Events.Node(corev1.EventTypeWarning, "FailedMount", m.unreadableRecords[path].Error())
}

// store writes a volume's record durably, unless it is unchanged.
func (m *Manager) store(v *volume) error {
	m.mu.Lock()
	data, err := json.Marshal(&v.Volume)
	m.mu.Unlock()
	if err != nil || bytes.Equal(data, v.stored) {
		return err
	}
	if len(data) > maxRecordBytes {
		return fmt.Errorf("the record of the volume would exceed %d bytes", maxRecordBytes)
	}
	first := v.stored == nil
	v.stored = nil // a failed write may have replaced the file
	if err = atomicfile.Replace(m.o.recordPath(&v.Volume), data, 0o600); err == nil && first {
		err = atomicfile.SyncDir(m.o.Root) // the directory may be new
	}
	if err != nil {
		return fmt.Errorf("cannot write the record of the volume: %w", err)
	}
	v.stored = data
	return nil
}

// removeRecord needs no sync: a record that reappears only repeats the unpublish and unstage calls.
func (m *Manager) removeRecord(v *volume) error {
	v.stored = nil
	if err := os.Remove(m.o.recordPath(&v.Volume)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
