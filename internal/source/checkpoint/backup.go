package checkpoint

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
)

const (
	// BackupBytesMax limits the encoded form of an [objects.Backup].
	BackupBytesMax = 64 << 20
	// backupFormat changes only if an older nodelet would misread the file. Readers ignore unknown fields, so a new field needs no change.
	backupFormat = 1
)

// backupFile is the encoded form of an [objects.Backup].
type backupFile struct {
	Format int `json:"format"`
	// SHA256 is the hash of Objects without white space. A damaged password would otherwise look valid.
	SHA256  string          `json:"sha256"`
	Objects json.RawMessage `json:"objects"`
	// Jobs has its own hash, because nodelet 0.5.0 compares SHA256 with Objects alone. A file without Jobs has neither field.
	JobsSHA256 string          `json:"jobsSHA256,omitempty"`
	Jobs       json.RawMessage `json:"jobs,omitempty"`
}

type jobEntry struct {
	Namespace string                  `json:"namespace"`
	Name      string                  `json:"name"`
	Template  *corev1.PodTemplateSpec `json:"template,omitempty"`
}

type backupEntry struct {
	// Kind is the kind under which the state file has the object.
	Kind          string          `json:"kind"`
	IsUninstalled bool            `json:"uninstalled,omitempty"`
	Object        json.RawMessage `json:"object"`
}

// EncodeBackup returns the content of a backup file. Equal objects give equal bytes.
func EncodeBackup(b objects.Backup) ([]byte, error) {
	entries := []backupEntry{}
	for i, o := range b.All() {
		raw, err := json.Marshal(o)
		if err != nil {
			return nil, fmt.Errorf("cannot encode %s: %w", objects.RefOf(o), err)
		}
		kind, _ := storedKey(o)
		entries = append(entries, backupEntry{Kind: kind, IsUninstalled: i >= len(b.Installed), Object: raw})
	}
	list, err := json.Marshal(entries)
	if err != nil {
		return nil, err
	}
	file := backupFile{Format: backupFormat, SHA256: checksum(list), Objects: list}
	if len(b.Jobs) > 0 {
		var jobs []jobEntry
		for _, job := range b.Jobs {
			jobs = append(jobs, jobEntry{Namespace: job.Namespace, Name: job.Name, Template: job.Template})
		}
		if file.Jobs, err = json.Marshal(jobs); err != nil {
			return nil, err
		}
		file.JobsSHA256 = checksum(file.Jobs)
	}
	data, err := json.Marshal(file)
	if len(data) > BackupBytesMax {
		return nil, &readlimit.TooLargeError{Limit: BackupBytesMax}
	}
	return data, err
}

// DecodeBackup is the inverse of [EncodeBackup]. It returns all objects or none.
func DecodeBackup(data []byte) (b objects.Backup, err error) {
	var file backupFile
	if err := json.Unmarshal(data, &file); err != nil {
		return b, fmt.Errorf("it is damaged: %w", err)
	}
	if file.Format > backupFormat {
		return b, fmt.Errorf("it has format %d, which needs a newer nodelet", file.Format)
	}
	entries, err := decodeList[backupEntry]("objects", file.Objects, file.SHA256)
	if err != nil {
		return b, err
	}
	if file.Jobs != nil || file.JobsSHA256 != "" {
		jobs, err := decodeList[jobEntry]("Jobs", file.Jobs, file.JobsSHA256)
		if err != nil {
			return b, err
		}
		for _, job := range jobs {
			b.Jobs = append(b.Jobs, objects.SucceededJob{Kind: "Job", Namespace: job.Namespace, Name: job.Name, Template: job.Template})
		}
	}
	for i, e := range entries {
		switch o, err := e.decode(); {
		case err != nil:
			return objects.Backup{}, fmt.Errorf("cannot decode its object %d: %w", i+1, err)
		case e.IsUninstalled:
			b.Uninstalled = append(b.Uninstalled, o)
		default:
			b.Installed = append(b.Installed, o)
		}
	}
	return b, nil
}

// decodeList decodes a list of a backup file, if it has the given hash.
func decodeList[T any](name string, raw json.RawMessage, hash string) (list []T, err error) {
	var compact bytes.Buffer
	if json.Compact(&compact, raw) != nil || checksum(compact.Bytes()) != hash {
		return nil, fmt.Errorf("it is damaged: its checksum does not match its %s", name)
	}
	if err := json.Unmarshal(compact.Bytes(), &list); err != nil {
		return nil, fmt.Errorf("it is damaged: %w", err)
	}
	return list, nil
}

func checksum(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }

func (e backupEntry) decode() (objects.Object, error) {
	if !slices.Contains(storedKinds(), e.Kind) {
		return nil, fmt.Errorf("the kind %q needs a newer nodelet", e.Kind)
	}
	value := newStored(e.Kind)
	if err := json.Unmarshal(e.Object, value); err != nil {
		return nil, err
	}
	o, isObject := value.(objects.Object)
	if !isObject || o.GetName() == "" || pod.Origin(o) == "" {
		return nil, errors.New("it lacks its name or its origin")
	}
	return o, nil
}

// newStored returns an empty object of a storage kind.
func newStored(kind string) runtime.Object {
	if kind == storedOnlyKind {
		return &apis.StoredOnlyObject{}
	}
	return apis.New(kind)
}

// Restore adds objects from a backup to the state file, before [Open] loads it.
func Restore(disk *store.Store, list []objects.Object) error {
	for _, o := range list {
		raw, err := json.Marshal(o)
		if err == nil {
			kind, key := storedKey(o)
			err = disk.UpdateObjects(kind, o.GetAnnotations()[pod.SourceAnnotation], map[string][]byte{key: raw}, nil)
		}
		if err != nil {
			return fmt.Errorf("cannot store %s: %w", objects.RefOf(o), err)
		}
	}
	return nil
}
