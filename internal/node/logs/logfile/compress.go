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

// copyBytes is how much is compressed between two looks at whether to stop.
const copyBytes = 256 << 10

// compress puts the compressed form of a segment in its place. The file gets its
// name when it is whole and on disk, and only then the segment goes: at no moment
// is there less than one of them.
func (r *Rotator) compress(ctx context.Context, path string) error {
	temp, final := path+tempSuffix, path+gzipSuffix
	err := compressTo(ctx, path, temp)
	if err == nil {
		err = r.done("compressed")
		if err != nil {
			return err
		}
		err = rename(temp, final, 0)
	}
	if err != nil {
		return fmt.Errorf("cannot compress the log %s: %w", path, errors.Join(err, remove(temp)))
	}
	if err := errors.Join(syncDir(filepath.Dir(path)), r.done("named")); err != nil {
		return err
	}
	if err := remove(path); err != nil {
		return fmt.Errorf("cannot remove a log that is compressed: %w", err)
	}
	return r.done("removed")
}

// compressTo writes the compressed form of a file. It keeps mode and time,
// by which log collectors go.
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
	if err := errors.Join(z.Close(), likeness(out, info)); err != nil {
		return err
	}
	return out.Sync()
}

// likeness gives a file mode and time of another one.
func likeness(f *os.File, info os.FileInfo) error {
	open := "/proc/self/fd/" + strconv.FormatUint(uint64(f.Fd()), 10) // whatever its name leads to by now
	return errors.Join(f.Chmod(info.Mode().Perm()), os.Chtimes(open, info.ModTime(), info.ModTime()))
}

func syncDir(dir string) error {
	d, err := openDir(dir)
	if err != nil {
		return fmt.Errorf("cannot sync a directory of logs: %w", err)
	}
	return errors.Join(d.Sync(), d.Close())
}
