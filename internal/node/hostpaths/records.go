package hostpaths

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/host/mounttable"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

const (
	recordBytesMax = 64 << 10
	// maxProbedFiles limits the search for data in a tree.
	maxProbedFiles = 64
)

// Records remembers which disk or device was behind each host path when a pod last used the path. Without a record, the path
// of a disk that is not mounted yet looks like the path of a new installation.
//
// Each record is a file, and not a part of the state file. The user can therefore delete a record to start without the disk, and a
// state file that is restored on another machine brings no records along. The zero value records nothing. All methods block for as
// long as the file system of the path does not answer.
type Records struct{ Dir string }

// RecordsOf returns the records of the agent with the given root directory.
func RecordsOf(root string) Records { return Records{Dir: filepath.Join(root, "host-paths")} }

// pathRecord says what a path depends on. It is zero for a path that is always available, which has no file.
type pathRecord struct {
	MountPoint string `json:"mountPoint,omitempty"`
	IsDevice   bool   `json:"device,omitempty"`
}

func (r Records) file(path string) string {
	return filepath.Join(r.Dir, filetree.Digest(filepath.Clean(path)))
}

func (r Records) load(path string) (record pathRecord, err error) {
	raw, err := readlimit.File(r.file(path), recordBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return record, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &record)
	}
	return record, err
}

// Check returns an error if the disk or the device that a path last depended on is absent, and no data has been moved to the path.
func (r Records) Check(path string) error {
	if r.Dir == "" {
		return nil
	}
	record, err := r.load(path)
	var cause string
	switch {
	case err != nil:
		cause = fmt.Sprintf("is missing or empty, and the record of its disk is unreadable: %v", filetree.WithoutPath(err))
	case record.IsDevice:
		cause = "was a device, which is not there now; plug it in"
	case record.MountPoint != "" && !hasDiskMounted(record.MountPoint):
		cause = "was on a disk at " + record.MountPoint + ", where nothing is mounted now; mount the disk"
	}
	if cause == "" || hasFiles(path) {
		return nil
	}
	return awaitingPath(path, fmt.Errorf("host path %s %s; to start empty instead, run rm %s", path, cause, printable.ShellWord(r.file(path))))
}

// Update records what a path depends on now. If the path has left a disk, Update returns that disk's mount point. It writes only
// after a change. A failure is only logged, because a full disk must not keep a pod from starting.
func (r Records) Update(path string) (formerMountPoint string) {
	if r.Dir == "" {
		return ""
	}
	current := r.observe(path)
	last, err := r.load(path)
	if err == nil && last == current {
		return ""
	}
	if err := r.save(path, current); err != nil {
		klog.ErrorS(err, "Cannot record the disk of a host path", "path", path)
	}
	return last.MountPoint
}

func (r Records) save(path string, record pathRecord) error {
	if record == (pathRecord{}) {
		return os.RemoveAll(r.file(path)) // another container may have just removed it
	}
	raw, err := json.Marshal(record)
	if err != nil {
		return err
	}
	return atomicfile.Replace(r.file(path), raw, 0o600)
}

// SharesRecord reports whether a path below dir has no record of its own, and needs none because it is on the disk of dir.
func (r Records) SharesRecord(path, dir string) bool {
	return !filetree.Exists(r.file(path)) && r.observe(path) == r.observe(dir)
}

// observe returns what a path depends on now. The path need not exist.
func (r Records) observe(path string) pathRecord {
	if info, err := os.Stat(path); err == nil && info.Mode()&fs.ModeDevice != 0 {
		return pathRecord{IsDevice: true}
	}
	path = filetree.FollowLinks(path)
	if mounttable.IsVolatile(path) {
		return pathRecord{}
	}
	// A file system that holds the records, or a parent of their directory, is mounted whenever the records can be read.
	for own := filetree.FollowLinks(r.Dir); !filetree.IsWithin(own, path); path = filepath.Dir(path) {
		if hasDiskMounted(path) {
			return pathRecord{MountPoint: path}
		}
	}
	return pathRecord{}
}

// hasDiskMounted reports whether a file system is mounted at a path. An automount point counts only if statfs has triggered its mount.
func hasDiskMounted(path string) bool {
	var stat unix.Statfs_t
	if unix.Statfs(path, &stat) != nil || stat.Type == unix.AUTOFS_SUPER_MAGIC {
		return false
	}
	mounted, err := mounttable.IsMounted(path)
	return err == nil && mounted
}

// hasFiles reports whether a path leads to data. Empty subdirectories do not count, because the runtime creates those for the
// volumes of other pods. A tree of more than maxProbedFiles entries always counts.
func hasFiles(path string) bool {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		return info.Size() > 0
	}
	for paths, i := []string{filetree.FollowLinks(path)}, 0; i < len(paths); i++ {
		if info, err := os.Lstat(paths[i]); err == nil && !info.IsDir() {
			return true
		}
		dir, err := filetree.OpenDir(paths[i])
		if err != nil {
			continue
		}
		names, _ := dir.Readdirnames(maxProbedFiles) // an empty directory gives io.EOF
		_ = dir.Close()                              // it was only read
		for _, name := range names {
			paths = append(paths, filepath.Join(paths[i], name))
		}
		if len(paths) > maxProbedFiles {
			return true
		}
	}
	return false
}
