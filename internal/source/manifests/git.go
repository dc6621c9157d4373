package manifests

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// indexBytesMax limits the git index that is read, which is enough for 100,000 files.
const indexBytesMax = 16 << 20

// fileFromGit returns the path of an application's file within the git clone that has the manifest directory, or "". A repository
// without a remote, such as the repository of etckeeper, delivers nothing and does not count.
func (d *Dir) fileFromGit(app string) string {
	path := d.fileOf(app)
	dir, err := filepath.EvalSymlinks(d.path)
	if path == "" || err != nil {
		return ""
	}
	for file := filepath.Base(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, ".git", "refs", "remotes")); err == nil && isTracked(dir, file) {
			return file
		}
		file = filepath.Join(filepath.Base(dir), file)
	}
	return ""
}

// isTracked reports whether the index of a clone names a file. In the default formats of the index, each path ends with a zero byte.
func isTracked(clone, file string) bool {
	index, err := readlimit.File(filepath.Join(clone, ".git", "index"), indexBytesMax)
	return err == nil && bytes.Contains(index, []byte(file+"\x00"))
}

func undoInGitError(app, file string) error {
	return fmt.Errorf(`the application %q comes from git, so the next fetch would overwrite an undo. Go back in your own clone instead:
  git log --oneline -- %s
  git revert COMMIT
  git push`, app, printable.ShellWord(printable.Line(file)))
}
