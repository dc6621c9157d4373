package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Since Linux 6.12, and in stable kernels such as 6.1.113, ext4 does not set the read-only flag when it stops writing after an error.
// The remaining sign depends on the kernel:
//
//   - 6.1 only aborts the journal, so that starting a change fails with EROFS.
//   - Later kernels, until 6.14, shut the file system down, so that reading an attribute fails with EIO.
//   - Newer kernels show the option emergency_ro.

// missingAttribute is an extended attribute that no file has.
const missingAttribute = "trusted.nodelet"

// blockDeviceName returns the kernel's name of a device, such as sda1, or "".
func blockDeviceName(device uint64) string {
	link, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
	if err != nil {
		return ""
	}
	return filepath.Base(link)
}

// showsExt4Abort reports whether the file system of a path has shut down, or has the option emergency_ro.
func showsExt4Abort(path, device string) bool {
	if _, err := unix.Getxattr(path, missingAttribute, nil); errors.Is(err, unix.EIO) {
		return true
	}
	// The mount table has the option too, but it grows with the number of pods.
	options := readlimit.Text(filepath.Join("/proc/fs/ext4", device, "options"))
	return slices.Contains(strings.Fields(options), "emergency_ro")
}

// hasAbortedJournal reports whether the file system of a path on a writable mount refuses to start a change.
func hasAbortedJournal(path, device string, survived *SurvivedErrors) bool {
	count, err := strconv.ParseUint(readlimit.Text(filepath.Join("/sys/fs/ext4", device, "errors_count")), 10, 64)
	return err == nil && survived.refusesChanges(device, count, func() error { return unix.Removexattr(path, missingAttribute) })
}

// SurvivedErrors remembers the error count at which each ext4 file system still accepted changes. The count alone proves nothing: it
// lasts until the next fsck, and errors=continue keeps writing. The zero value is ready for concurrent use.
type SurvivedErrors struct {
	mu     sync.Mutex
	counts map[string]uint64 // by device
}

// refusesChanges calls removeAttribute only after a new error, because a working journal may commit a transaction for the attempt.
// A refusal is not remembered, so mounting the disk again ends it.
func (s *SurvivedErrors) refusesChanges(device string, errorCount uint64, removeAttribute func() error) bool {
	if s.isSurvived(device, errorCount) {
		return false
	}
	err := removeAttribute() // without the lock, because it blocks on a frozen file system
	if errors.Is(err, unix.ENODATA) {
		s.record(device, errorCount)
	}
	return errors.Is(err, unix.EROFS)
}

// isSurvived also forgets an outdated count, which could recur after fsck has reset the counter.
func (s *SurvivedErrors) isSurvived(device string, errorCount uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts[device] != errorCount {
		delete(s.counts, device)
	}
	return s.counts[device] == errorCount
}

func (s *SurvivedErrors) record(device string, errorCount uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts == nil {
		s.counts = map[string]uint64{}
	}
	s.counts[device] = errorCount
}
