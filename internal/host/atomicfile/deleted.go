package atomicfile

import (
	"path/filepath"
	"strings"
)

const deletedSuffix = ".new-0-deleted" // matches StagedPattern

// DeletedName returns the hidden name to which a file is renamed before it is removed. A watcher of the directory can
// tell that rename from an editor that moves the file away to write a new version.
func DeletedName(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+deletedSuffix)
}

// DeletedFile is the inverse of DeletedName.
func DeletedFile(name string) (path string, ok bool) {
	base, hidden := strings.CutPrefix(filepath.Base(name), ".")
	base, deleted := strings.CutSuffix(base, deletedSuffix)
	return filepath.Join(filepath.Dir(name), base), hidden && deleted
}
