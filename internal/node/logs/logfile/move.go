package logfile

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Move renames all segments of a log, so that [Read] finds them at another path. That path must be in an existing directory of the
// same file system, two levels below the log root. The container must have exited.
func Move(from, to string) (err error) {
	list, err := segments(from)
	if err != nil {
		return err
	}
	target, err := openDir(filepath.Dir(to))
	if err != nil {
		return fmt.Errorf("cannot move the log %s: %w", from, err)
	}
	defer func() { err = errors.Join(err, target.Close()) }()
	for _, s := range list {
		err := withParentDir("rename", s.path, func(dir int, name string) error {
			return unix.Renameat(dir, name, int(target.Fd()), filepath.Base(to)+strings.TrimPrefix(name, filepath.Base(from)))
		})
		if err != nil {
			return fmt.Errorf("cannot move the log %s: %w", from, err)
		}
	}
	return nil
}

// LastWrite returns when the newest segment of a log was last written, or zero if that is not known.
func LastWrite(path string) time.Time {
	if list, _ := segments(path); len(list) > 0 {
		if info, err := lstat(list[len(list)-1].path); err == nil {
			return info.ModTime()
		}
	}
	return time.Time{}
}
