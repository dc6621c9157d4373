package source

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Package git delivers a commit in the layout of a ConfigMap volume, so that one rename changes, adds and removes all its files:
//
//	shop.yaml -> .from-git/current/shop.yaml
//	.from-git/current -> files-123
//	.from-git/files-123/shop.yaml
//	.from-git/files-123/.commit.json
//
// A link whose file the commit lacks counts as absent. So a new link is made before that rename, and an old one is removed after it.
const (
	// GitFiles is the link, within the manifest directory, to the files of the delivered commit.
	GitFiles = ".from-git/current"
	// GitCommitFile is the name of the [GitCommit] among those files.
	GitCommitFile = ".commit.json"
)

// GitCommit describes the files of a delivered commit.
type GitCommit struct {
	ID string `json:"id"`
	// Settings is a hash of the settings with which the files were made.
	Settings string `json:"settings"`
	// Files has the SHA-256 of each file in hexadecimal, by name. It is nil if the description could not be read.
	Files map[string]string `json:"files"`
}

// ReadGitCommit returns the commit that was delivered into a manifest directory, or the zero value.
func ReadGitCommit(dir string) (c GitCommit) {
	data, err := readlimit.File(filepath.Join(dir, GitFiles, GitCommitFile), bytesMax)
	if err != nil || json.Unmarshal(data, &c) != nil {
		return GitCommit{}
	}
	return c
}

// Lacks reports whether the commit is known not to have a file. Damage to the hidden folder must not remove an application.
func (c *GitCommit) Lacks(name string) bool {
	_, has := c.Files[name]
	return c.Files != nil && !has
}

// IsGitLink reports whether an entry of the manifest directory is a link to a file from git.
func IsGitLink(path string) bool {
	target, err := os.Readlink(path)
	return err == nil && target == filepath.Join(GitFiles, filepath.Base(path))
}

// provenance returns [objects.Set.Provenance]. A file that was edited on the machine is no longer that of the commit.
func (s *scanner) provenance() map[string]apps.Provenance {
	byOrigin := map[string]apps.Provenance{}
	for name, hash := range s.commit.Files {
		path := filepath.Join(s.path, name)
		if state := s.files[path]; state != nil && hex.EncodeToString(state.hash[:]) == hash && s.lastGood.isAccepted(path) {
			byOrigin[path] = apps.Provenance{Commit: s.commit.ID}
		}
	}
	return byOrigin
}
