package manifests

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/source"
)

// indexBytesMax limits the git index that is read, which is enough for 100,000 files.
const indexBytesMax = 16 << 20

// deliveredFile returns the name of the file that the agent delivers from git for an application, or "".
func (d *Dir) deliveredFile(app string) string {
	for _, f := range d.files {
		if d.FollowsGit && f.Data != nil && apps.ApplicationOf(f.name) == app && source.IsGitLink(f.name) {
			return filepath.Base(f.name)
		}
	}
	return ""
}

// checkNotDelivered refuses edits that the next fetch from git would undo.
func (d *Dir) checkNotDelivered(edits []edit) error {
	for _, e := range edits {
		app, isApplied := appOf(e.path)
		takesItsName := isApplied && e.after != nil && d.deliveredFile(app) != ""
		if takesItsName || d.FollowsGit && source.IsGitLink(e.path) {
			return fmt.Errorf("nothing was changed: the application %q comes from git, so the next fetch would undo this; "+
				"change it in the repository, or remove the setting git and run systemctl reload nodelet", apps.ApplicationOf(e.path))
		}
	}
	return nil
}

// fileFromGit returns the file of an application that the agent delivers from git, or the file's path within the git clone that has
// the manifest directory, or "". A repository without a remote, such as the repository of etckeeper, delivers nothing and does not count.
func (d *Dir) fileFromGit(app string) string {
	if file := d.deliveredFile(app); file != "" {
		return file
	}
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
