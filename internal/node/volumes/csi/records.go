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

// maxCheckpointBytes limits the checkpoint of one volume with all its pods.
const maxCheckpointBytes = 16 << 20

// checkpointDir has one file for each volume. They lie beside the mounts that they describe, and not in the state file,
// which is replaced by an empty one when it is damaged.
func (o *Options) checkpointDir() string { return filepath.Join(o.Root, RecordDir) }

func (o *Options) checkpointPath(v *lifecycle.Volume) string {
	return filepath.Join(o.checkpointDir(), digest(string(uniqueName(v)))+".json")
}

// load reads the checkpoints. A volume whose checkpoint is unreadable is left alone, since unknown pods may use it.
func (m *Manager) load() {
	entries, err := os.ReadDir(m.o.checkpointDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.markDamaged(m.o.checkpointDir(), err)
	}
	for _, entry := range entries {
		path := filepath.Join(m.o.checkpointDir(), entry.Name())
		if staged, _ := filepath.Match(atomicfile.StagedPattern, entry.Name()); staged {
			_ = os.Remove(path) // an interrupted write; the next start tries again
			continue
		}
		var record lifecycle.Volume
		data, err := readlimit.File(path, maxCheckpointBytes)
		if err == nil {
			err = json.Unmarshal(data, &record)
		}
		if err == nil && (m.o.checkpointPath(&record) != path || slices.Contains(record.Publications, nil)) {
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
	m.unreadableCheckpoints[path] = fmt.Errorf(
		"cannot read the CSI volume record %s: %w; unmount the volume, delete the record and restart nodelet",
		path, err)
	m.o.Events.Node(corev1.EventTypeWarning, "FailedMount", m.unreadableCheckpoints[path].Error())
}

// store writes a volume's checkpoint durably, unless it is unchanged.
func (m *Manager) store(v *volume) error {
	m.mu.Lock()
	data, err := json.Marshal(&v.Volume)
	m.mu.Unlock()
	if err != nil || bytes.Equal(data, v.stored) {
		return err
	}
	if len(data) > maxCheckpointBytes {
		return fmt.Errorf("the record of the volume would exceed %d bytes", maxCheckpointBytes)
	}
	first := v.stored == nil
	v.stored = nil // a failed write may have replaced the file
	if err = atomicfile.Replace(m.o.checkpointPath(&v.Volume), data, 0o600); err == nil && first {
		err = atomicfile.SyncDir(m.o.Root) // the directory may be new
	}
	if err != nil {
		return fmt.Errorf("cannot write the record of the volume: %w", err)
	}
	v.stored = data
	return nil
}

// removeCheckpoint needs no sync: a checkpoint that reappears only repeats the unpublish and unstage calls.
func (m *Manager) removeCheckpoint(v *volume) error {
	v.stored = nil
	if err := os.Remove(m.o.checkpointPath(&v.Volume)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
