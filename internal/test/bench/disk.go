package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// disk is an ext4 file system on its own loop device. The device's counters include the journal, which the counters of a
// process omit, and exclude the rest of the machine.
type disk struct{ dir string }

// mountDisk mounts a new disk at dir, with a tmpfs on each of the subdirectories that a real machine has in /run.
func mountDisk(ctx context.Context, dir string, inMemory ...string) (disk, error) {
	image := dir + ".img"
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return disk{}, err
	}
	for _, args := range [][]string{
		{"mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image, "1G"}, // or the kernel would write them later
		// Without noatime, the first read of each new directory would count as a write.
		{"mount", "-o", "loop,noatime", image, dir},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return disk{}, fmt.Errorf("cannot run %s: %w: %s", args[0], err, out)
		}
	}
	return disk{dir}, errors.Join(os.Mkdir(filepath.Join(dir, "tmp"), 0o700), mountInMemory(dir, inMemory...))
}

// mountInMemory mounts a tmpfs on subdirectories of dir.
func mountInMemory(dir string, names ...string) error {
	var errs []error
	for _, name := range names {
		path := filepath.Join(dir, name)
		errs = append(errs, os.MkdirAll(path, 0o711), unix.Mount("tmpfs", path, "tmpfs", 0, "size=64m,mode=711"))
	}
	return errors.Join(errs...)
}

// unmount also frees the loop device.
func (d disk) unmount() error { return testenv.UnmountBelow(d.dir) }

// written writes back what is pending, and returns the bytes that the device has received so far.
func (d disk) written() (int64, error) {
	const sectorsWrittenField, sectorSize = 6, 512
	dir, err := os.Open(d.dir)
	if err != nil {
		return 0, err
	}
	var st unix.Stat_t
	if err := errors.Join(unix.Syncfs(int(dir.Fd())), unix.Stat(d.dir, &st), dir.Close()); err != nil {
		return 0, err
	}
	counters, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil {
		return 0, err
	}
	var sectors int64
	_, err = fmt.Sscan(strings.Fields(string(counters))[sectorsWrittenField], &sectors)
	return sectors * sectorSize, err
}
