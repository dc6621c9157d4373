package preflight

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/printable"
)

// Free space thresholds. The percentages are the kubelet's default eviction thresholds.
const (
	freeMinBytes     = 100 << 20
	freeMinPercent   = 10
	inodesMinPercent = 5
)

const (
	checkDiskName = "disk"
	freeDiskFix   = "free up disk space"
	mountFix      = "make sure that its file system is mounted and responding"
)

var errNoAnswer = fmt.Errorf("does not answer within %s", callTimeout)

// isDiskFull recognizes ENOSPC in an error of the runtime, which carries only text.
func isDiskFull(err error) bool { return strings.Contains(err.Error(), "no space left") }

// fileSystemOf returns the file system that holds a path, or will hold it. A call that hangs on a share is abandoned.
func fileSystemOf(m Machine, path string) (host.FileSystem, error) {
	type answer struct {
		fs  host.FileSystem
		err error
	}
	a, answered := host.RunIn(new(host.Lane), callTimeout, func() (a answer) {
		a.fs, a.err = m.FileSystem(existingAncestor(m, path))
		return a
	})
	if !answered {
		return host.FileSystem{}, fmt.Errorf("%s %w", path, errNoAnswer)
	}
	return a.fs, a.err
}

// findHungDirectories returns a failure for each directory that does not answer. It skips empty paths.
func findHungDirectories(m Machine, paths ...string) (failures []Result) {
	for _, path := range paths {
		if path == "" {
			continue
		}
		if _, err := fileSystemOf(m, path); errors.Is(err, errNoAnswer) {
			failures = append(failures, fail(checkDiskName, mountFix, "%v, so the remaining checks were skipped", err))
		}
	}
	return failures
}

// checkDisk checks the free space on the file systems that hold the state, the logs and the images. imagesDir may be empty.
func checkDisk(m Machine, c *config.Configuration, imagesDir string) Result {
	var systems []host.FileSystem
	pathsByMount := map[string][]string{}
	signalsByMount := map[string][]string{}
	signalOf := map[string]string{c.RootDirectory: config.SignalNodeFS, imagesDir: config.SignalImageFS}
	for _, path := range []string{c.RootDirectory, c.PodLogsDir, imagesDir} {
		if path == "" {
			continue
		}
		fs, err := fileSystemOf(m, path)
		if err != nil {
			return fail(checkDiskName, mountFix, "%v", err)
		}
		if pathsByMount[fs.Mount] == nil {
			systems = append(systems, fs)
		}
		pathsByMount[fs.Mount] = append(pathsByMount[fs.Mount], path)
		signalsByMount[fs.Mount] = append(signalsByMount[fs.Mount], signalOf[path])
	}
	worst := OK
	var texts, full []string
	for _, fs := range systems {
		status, text := evaluateFreeSpace(fs, uint64(c.LowDiskBytes(int64(fs.Total), signalsByMount[fs.Mount]...)))
		if status != OK {
			full = append(full, fs.Mount)
		}
		if status == Fail || worst == OK {
			worst = status
		}
		texts = append(texts, fmt.Sprintf("%s on %s for %s", text, fs.Mount, strings.Join(pathsByMount[fs.Mount], ", ")))
	}
	r := Result{Name: checkDiskName, Status: worst, Message: strings.Join(texts, "; ")}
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

// evaluateFreeSpace warns below lowBytes, as the agent does. lowBytes is 0 for a file system that the agent never reports as low.
func evaluateFreeSpace(fs host.FileSystem, lowBytes uint64) (Status, string) {
	text := fmt.Sprintf("%s of %s free", printable.Bytes(fs.Free), printable.Bytes(fs.Total))
	lowInodes := fs.Inodes > 0 && fs.InodesFree*100 < fs.Inodes*inodesMinPercent
	if lowInodes {
		text += fmt.Sprintf(", and %d of %d inodes", fs.InodesFree, fs.Inodes)
	}
	switch {
	case fs.Free < freeMinBytes, fs.Inodes > 0 && fs.InodesFree == 0:
		return Fail, text
	case fs.Free < cmp.Or(lowBytes, fs.Total*freeMinPercent/100), lowInodes:
		return Warn, text
	}
	return OK, text
}
