package logfile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// File names are compatible with the kubelet's.
const (
	currentSuffix   = ".log"
	gzipSuffix      = ".gz"
	tempSuffix      = ".tmp"
	timestampLayout = "20060102-150405"
)

// Path returns the log file of a container instance in the container's log directory.
func Path(dir string, attempt uint32) string {
	return filepath.Join(dir, strconv.FormatUint(uint64(attempt), 10)+currentSuffix)
}

// Attempts returns the sorted attempt numbers that have a log. A missing directory has none.
func Attempts(dir string) ([]uint32, error) {
	names, err := list(dir)
	if err != nil {
		return nil, fmt.Errorf("cannot list logs: %w", err)
	}
	var out []uint32
	for _, name := range names {
		number, _, ok := strings.Cut(name, currentSuffix)
		n, err := strconv.ParseUint(number, 10, 32)
		if ok && err == nil && (name == number+currentSuffix || isRotationFile(number+currentSuffix, name)) {
			out = append(out, uint32(n))
		}
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// Remove removes the log of an instance with all its segments.
func Remove(dir string, attempt uint32) error {
	base := filepath.Base(Path(dir, attempt))
	names, err := list(dir)
	if err != nil {
		return fmt.Errorf("cannot remove the log %s: %w", Path(dir, attempt), err)
	}
	var failed []error
	for _, name := range names {
		if name != base && !isRotationFile(base, name) {
			continue
		}
		if err := remove(filepath.Join(dir, name)); err != nil {
			failed = append(failed, fmt.Errorf("cannot remove the log %s: %w", Path(dir, attempt), err))
		}
	}
	return errors.Join(failed...)
}

// segment is the current or a rotated file of a log.
type segment struct {
	path string
	// timestamp is the rotation time and sort key. It is empty for the current file.
	timestamp string
	gzip      bool
}

func (s segment) current() bool { return s.timestamp == "" }

// segments lists a log's segments, oldest first. If one exists in both forms, the uncompressed file is listed.
func segments(path string) ([]segment, error) {
	dir, base := filepath.Split(path)
	names, err := list(dir)
	if err != nil {
		return nil, fmt.Errorf("cannot list the log %s: %w", path, err)
	}
	var out []segment
	for _, name := range names {
		if timestamp, compressed, ok := parseRotated(base, name); ok {
			out = append(out, segment{path: dir + name, timestamp: timestamp, gzip: compressed})
		}
	}
	slices.SortFunc(out, func(a, b segment) int {
		return cmp.Or(strings.Compare(a.timestamp, b.timestamp), strings.Compare(a.path, b.path))
	})
	out = slices.CompactFunc(out, func(a, b segment) bool { return a.timestamp == b.timestamp })
	if slices.Contains(names, base) {
		out = append(out, segment{path: path})
	}
	return out, nil
}

// parseRotated parses the name of a rotated segment.
func parseRotated(base, name string) (timestamp string, compressed, ok bool) {
	rest, ok := strings.CutPrefix(name, base+".")
	if !ok {
		return "", false, false
	}
	timestamp, compressed = strings.CutSuffix(rest, gzipSuffix)
	_, err := time.Parse(timestampLayout, timestamp)
	return timestamp, compressed, err == nil
}

// isRotationFile reports whether name is a rotated segment or temporary file of the log base.
func isRotationFile(base, name string) bool {
	_, _, ok := parseRotated(base, name)
	return ok || isTempFile(base, name)
}

func isTempFile(base, name string) bool {
	return strings.HasPrefix(name, base+".") && strings.HasSuffix(name, tempSuffix)
}

// nextTimestamp returns a timestamp later than all existing ones, even within one second or after a backward clock step.
func nextTimestamp(rotated []segment, now time.Time) string {
	timestamp := now.UTC().Format(timestampLayout)
	if len(rotated) == 0 || rotated[len(rotated)-1].timestamp < timestamp {
		return timestamp
	}
	newest, err := time.Parse(timestampLayout, rotated[len(rotated)-1].timestamp)
	if err != nil {
		return timestamp // unreachable: parseRotated validated it
	}
	return newest.Add(time.Second).Format(timestampLayout)
}

// list returns the names in a directory; one that does not exist has none.
func list(dir string) ([]string, error) {
	d, err := openDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	names, err := d.Readdirnames(-1)
	if errors.Is(err, fs.ErrNotExist) { // it was removed after the open
		return nil, d.Close()
	}
	return names, errors.Join(err, d.Close())
}
