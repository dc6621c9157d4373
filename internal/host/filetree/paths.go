package filetree

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/host"
)

// MayHaveData is false only for a directory that is certainly empty or absent.
func MayHaveData(dir string) bool {
	f, err := OpenDir(dir)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	_, err = f.Readdirnames(1)
	return f.Close() != nil || !errors.Is(err, io.EOF)
}

// ResolveSymlinks returns a path without symbolic links, if it exists.
func ResolveSymlinks(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}

// Digest turns any text into a file name.
func Digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

// Exists reports whether a path exists. It does not follow a symbolic link.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// DescribeType names the type of a file for a message, such as "a directory".
func DescribeType(mode fs.FileMode) string {
	switch {
	case mode.IsDir():
		return "a directory"
	case mode.IsRegular():
		return "a file"
	case mode&fs.ModeSocket != 0:
		return "a socket"
	case mode&fs.ModeCharDevice != 0:
		return "a character device"
	case mode&fs.ModeDevice != 0:
		return "a block device"
	case mode&fs.ModeNamedPipe != 0:
		return "a pipe"
	}
	return "something else"
}

// IgnoreMissing returns nil for an error which says that a file does not exist, and any other error unchanged.
func IgnoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// WithoutPath strips the operation and the path from a PathError, for messages that already name both.
func WithoutPath(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

// FollowLinks resolves the symbolic links of a path, even if the path or the target of a link does not exist.
func FollowLinks(path string) string { return host.WalkPath(path, func(string) {}) }

// IsWithin reports whether a clean path is one of the directories, or lies below one of them.
func IsWithin(path string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return dir == "/" || strings.HasPrefix(path+"/", dir+"/") })
}
