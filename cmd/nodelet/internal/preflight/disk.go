package preflight

import (
	"fmt"
	"path/filepath"
	"strings"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/printable"
)

// Free space thresholds. The percentages are the kubelet's default eviction thresholds.
const (
	freeMinBytes     = 100 << 20
	freeMinPercent   = 10
	inodesMinPercent = 5
)

const freeDiskFix = "free up disk space"

// isDiskFull recognizes ENOSPC in an error of the runtime, which carries only text.
func isDiskFull(err error) bool { return strings.Contains(err.Error(), "no space left") }

// checkDisk checks the free space on the file systems that hold the paths. It skips empty paths.
func checkDisk(m Machine, paths []string) Result {
	const name = "disk"
	var systems []host.FileSystem
	pathsByMount := map[string][]string{} // by mount
	for _, path := range paths {
		if path == "" {
			continue
		}
		fs, err := m.FileSystem(existingAncestor(m, path))
		if err != nil {
			return fail(name, "make sure that its file system is mounted and responding", "%v", err)
		}
		if pathsByMount[fs.Mount] == nil {
			systems = append(systems, fs)
		}
		pathsByMount[fs.Mount] = append(pathsByMount[fs.Mount], path)
	}
	worst := OK
	var texts, full []string
	for _, fs := range systems {
		status, text := evaluateFreeSpace(fs)
		if status != OK {
			full = append(full, fs.Mount)
		}
		if status == Fail || worst == OK {
			worst = status
		}
		texts = append(texts, fmt.Sprintf("%s on %s for %s", text, fs.Mount, strings.Join(pathsByMount[fs.Mount], ", ")))
	}
	r := Result{Name: name, Status: worst, Message: strings.Join(texts, "; ")}
	if worst != OK {
		r.Fix = "free up space on " + strings.Join(full, " and ") +
			": remove unused images and logs (nodelet images ls, journalctl --vacuum-size=100M), or enlarge it"
	}
	return r
}

// existingAncestor returns the path or its nearest existing ancestor, because the agent may not have created it yet.
func existingAncestor(m Machine, path string) string {
	for path != "/" && !m.exists(path) {
		path = filepath.Dir(path)
	}
	return path
}

func evaluateFreeSpace(fs host.FileSystem) (Status, string) {
	text := fmt.Sprintf("%s of %s free", printable.Bytes(fs.Free), printable.Bytes(fs.Total))
	lowInodes := fs.Inodes > 0 && fs.InodesFree*100 < fs.Inodes*inodesMinPercent
	if lowInodes {
		text += fmt.Sprintf(", and %d of %d inodes", fs.InodesFree, fs.Inodes)
	}
	switch {
	case fs.Free < freeMinBytes, fs.Inodes > 0 && fs.InodesFree == 0:
		return Fail, text
	case fs.Free*100 < fs.Total*freeMinPercent, lowInodes:
		return Warn, text
	}
	return OK, text
}
