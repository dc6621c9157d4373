package git

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/source"
)

// The limits of one delivery.
const (
	filesMax      = 5000
	totalBytesMax = 200 << 20
)

// staged is a durable copy of a commit's files in the hidden folder. It is not in force yet.
type staged struct {
	source.GitCommit

	path string
	// manifests names the files that the agent will not ignore for their content.
	manifests []string
	bytes     int
}

// stage copies the files of the directory path within top. A link that leaves top is an error.
func (d manifestDir) stage(top, path string, commit source.GitCommit) (*staged, error) {
	root, err := os.OpenRoot(top)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }() // nothing was written to it
	entries, err := fs.ReadDir(root.FS(), filepath.Clean(path))
	if err != nil {
		return nil, err
	}
	s, err := d.newStaged(commit)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !source.ReadsName(e.Name()) {
			continue
		}
		name := filepath.Join(path, e.Name())
		if err := s.add(root, name, d.join(source.GitFiles, e.Name())); err != nil {
			return nil, fmt.Errorf("cannot copy %s: %w", name, filetree.WithoutPath(err))
		}
	}
	if len(s.manifests) == 0 {
		return nil, errors.New("it gives no manifest, and subdirectories are not read; to remove all applications, deliver a List without items")
	}
	if err := s.addSubdirectories(filepath.Join(top, path)); err != nil {
		return nil, err
	}
	return s, s.finish()
}

func (d manifestDir) newStaged(commit source.GitCommit) (*staged, error) {
	if err := os.MkdirAll(string(d), 0o755); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(d.hidden(), 0o700); err != nil {
		return nil, err
	}
	commit.Files = map[string]string{}
	path, err := os.MkdirTemp(d.hidden(), "files-")
	return &staged{GitCommit: commit, path: path}, err
}

// add copies one file. If it equals the delivered file, it becomes a hard link to that, which spares the disk a flush.
func (s *staged) add(root *os.Root, name, delivered string) error {
	info, err := root.Stat(name)
	if err != nil || !info.Mode().IsRegular() {
		return err
	}
	data, err := readFile(root.Open(name))
	if err != nil {
		return err
	}
	base := filepath.Base(name)
	s.Files[base], s.bytes = hashOf(data), s.bytes+len(data)
	if len(s.Files) > filesMax || s.bytes > totalBytesMax {
		return fmt.Errorf("a delivery can have %d files and %d MiB", filesMax, totalBytesMax>>20)
	}
	if len(bytes.TrimSpace(data)) > 0 && !source.IsIgnorable(base, data) {
		s.manifests = append(s.manifests, base)
	}
	path := filepath.Join(s.path, base)
	old, err := readFile(os.Open(delivered))
	if err == nil && bytes.Equal(old, data) && os.Link(delivered, path) == nil {
		return nil
	}
	written, err := atomicfile.Stage(path, data, 0o600)
	if err != nil {
		return err
	}
	return os.Rename(written, path)
}

// readFile reads and closes the result of an open. It cuts an oversized file off just above the limit, so that the agent rejects
// only that file.
func readFile(f *os.File, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(f, source.BytesMax+1))
	return data, errors.Join(err, f.Close())
}

func hashOf(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }

// addSubdirectories creates an empty file for each manifest below dir. The agent reads only their names, to report a manifest that
// has moved there.
func (s *staged) addSubdirectories(dir string) error {
	for _, note := range source.SubdirectoryNotes(dir) {
		path := filepath.Join(s.path, note.Origin[len(dir):])
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			return err
		}
	}
	return nil
}

// finish describes the copy, and makes it durable.
func (s *staged) finish() error {
	description, err := json.Marshal(s.GitCommit)
	if err != nil {
		return err
	}
	if err := atomicfile.Replace(filepath.Join(s.path, source.GitCommitFile), description, 0o600); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(s.path))
}
