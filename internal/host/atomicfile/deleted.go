package atomicfile

import (
	"path/filepath"
	"regexp"
)

const deletedSuffix = ".new-0-deleted" // matches StagedPattern

// DeletedName returns the hidden name to which a file is renamed before it is removed. A watcher of the directory can
// tell that rename from an editor that moves the file away to write a new version.
func DeletedName(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+deletedSuffix)
}

var hiddenName = regexp.MustCompile(`^\.(.+)(?:\.new-[0-9]+|` + regexp.QuoteMeta(deletedSuffix) + `)$`)

// TargetOf returns the file that a name from [Stage] or [DeletedName] stands for.
func TargetOf(name string) (path string, ok bool) {
	match := hiddenName.FindStringSubmatch(filepath.Base(name))
	if match == nil {
		return "", false
	}
	return filepath.Join(filepath.Dir(name), match[1]), true
}
