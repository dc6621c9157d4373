package logfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"github.com/klauspost/compress/gzip"
)

// copyBytes is the amount compressed between cancellation checks.
const copyBytes = 256 << 10

// compress replaces a segment with its gzip file. The original is removed only after that is synced and renamed, so a
// complete copy always exists.
func (r *Rotator) compress(ctx context.Context, path string) error {
	temp, final := path+tempSuffix, path+gzipSuffix
	err := compressTo(ctx, path, temp)
	if err == nil {
		err = r.stepDone("compressed")
		if err != nil {
			return err
		}
		err = rename(temp, final, 0)
	}
	if err != nil {
		return fmt.Errorf("cannot compress the log %s: %w", path, errors.Join(err, remove(temp)))
	}
	if err := errors.Join(syncDir(filepath.Dir(path)), r.stepDone("archive renamed")); err != nil {
		return err
	}
	if err := remove(path); err != nil {
		return fmt.Errorf("cannot remove a log that is compressed: %w", err)
	}
	return r.stepDone("removed")
}

// compressTo preserves the mode and mtime, which log collectors rely on.
func compressTo(ctx context.Context, path, temp string) (err error) {
	in, err := open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	out, err := create(temp, info.Mode())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	z := gzip.NewWriter(out)
	for {
		_, err := io.CopyN(z, in, copyBytes)
		if errors.Is(err, io.EOF) {
			break
		}
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
	}
	if err := errors.Join(z.Close(), copyModeAndTime(out, info)); err != nil {
		return err
	}
	return out.Sync()
}

func copyModeAndTime(f *os.File, info os.FileInfo) error {
	open := "/proc/self/fd/" + strconv.FormatUint(uint64(f.Fd()), 10) // unaffected by renames
	return errors.Join(f.Chmod(info.Mode().Perm()), os.Chtimes(open, info.ModTime(), info.ModTime()))
}

func syncDir(dir string) error {
	d, err := openDir(dir)
	if err != nil {
		return fmt.Errorf("cannot sync a directory of logs: %w", err)
	}
	return errors.Join(d.Sync(), d.Close())
}
