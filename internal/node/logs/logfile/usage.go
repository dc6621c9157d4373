package logfile

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"
)

// Usage returns the disk usage of a container attempt's current and rotated log files, ignoring concurrently removed
// ones.
func Usage(dir string, attempt uint32) (bytes, files int64, err error) {
	names, err := list(dir)
	if err != nil {
		return 0, 0, err
	}
	base := filepath.Base(Path(dir, attempt))
	for _, name := range names {
		if name != base && !isRotationFile(base, name) {
			continue
		}
		info, err := lstat(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return 0, 0, err
		}
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			const blockSize = 512 // of st_blocks, whatever the file system has
			bytes += st.Blocks * blockSize
			files++
		}
	}
	return bytes, files, nil
}
