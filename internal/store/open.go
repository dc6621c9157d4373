package store

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Format is the version of the layout that this package writes. Open migrates older files.
const Format = 2

// lockTimeout limits the wait for another program's lock on the database. Another agent is detected at once, by the
// lock file.
const lockTimeout = time.Second

// initialSize is the initial file size. Each later growth costs an extra fsync.
const initialSize = 1 << 20

const (
	bucketMeta      = "meta"
	bucketInstances = "instances"
	bucketRecords   = "records"
	bucketObjects   = "objects"
	keyFormat       = "format"
)

// Open opens or creates the state file, and locks it until Close. A missing directory is created with mode 0700. Errors
// include *NewerFormatError, *LockedError, *CorruptError and *FullError.
func Open(path string) (*Store, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, openError(path, err)
	}
	lock, err := takeLock(path)
	if err != nil {
		return nil, err
	}
	db, err := openFile(path)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return newStore(path, db, lock), nil
}

// Salvage describes a damaged file that OpenOrSalvage moved aside.
type Salvage struct {
	MovedTo string // where the damaged file is now
	Cause   error
}

// OpenOrSalvage is Open, but moves a damaged file aside and starts empty. The Salvage is nil if the file was intact.
func OpenOrSalvage(path string, now time.Time) (*Store, *Salvage, error) {
	s, err := Open(path)
	damage, ok := errors.AsType[*CorruptError](err)
	if !ok {
		return s, nil, err
	}
	aside := path + damagedSuffix + now.UTC().Format(damagedTime)
	if err := os.Rename(path, aside); err != nil {
		return nil, nil, fmt.Errorf("cannot move the damaged state aside: %w", err)
	}
	s, err = Open(path)
	return s, &Salvage{MovedTo: aside, Cause: damage}, err
}

// DamagedDays is how long a damaged file is kept for inspection. It is limited because the file may contain deleted
// Secrets.
const DamagedDays = 7

// The suffix of a damaged file's name.
const (
	damagedSuffix = ".corrupt-"
	damagedTime   = "20060102T150405Z"
)

// RemoveOldCorruptFiles removes the damaged files that have been there for DamagedDays.
func (s *Store) RemoveOldCorruptFiles(now time.Time) error {
	return s.removeCorruptFiles(func(moved time.Time) bool { return now.After(moved.AddDate(0, 0, DamagedDays)) })
}

// RemoveCorruptFiles removes all damaged files.
func (s *Store) RemoveCorruptFiles() error {
	return s.removeCorruptFiles(func(time.Time) bool { return true })
}

func (s *Store) removeCorruptFiles(isDue func(moved time.Time) bool) error {
	dir, name := filepath.Split(s.path)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("cannot list damaged state files: %w", err)
	}
	var failed []error
	for _, e := range entries {
		since, is := strings.CutPrefix(e.Name(), name+damagedSuffix)
		moved, err := time.Parse(damagedTime, since)
		if is && err == nil && isDue(moved) {
			failed = append(failed, os.Remove(dir+e.Name()))
		}
	}
	if err := errors.Join(failed...); err != nil {
		return fmt.Errorf("cannot remove a damaged state file: %w", err)
	}
	return nil
}

// staleLockTimeout limits the wait for a dead process's lock, which a forked child may hold until it calls exec.
const staleLockTimeout = 5 * time.Second

func lockFile(path string) string { return filepath.Join(filepath.Dir(path), "lock") }

// takeLock locks the lock file and writes the PID to it, for the error message of a second agent.
func takeLock(path string) (*os.File, error) {
	name := lockFile(path)
	lock, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, openError(path, err)
	}
	deadline := time.Now().Add(staleLockTimeout)
	for {
		err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			break
		}
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return nil, errors.Join(fmt.Errorf("cannot lock %s: %w", name, err), lock.Close())
		}
		pid := lockHolder(name)
		if pid == 0 || alive(pid) || time.Now().After(deadline) {
			return nil, errors.Join(&LockedError{Path: path, PID: pid}, lock.Close())
		}
		time.Sleep(10 * time.Millisecond)
	}
	// The PID is informational, so a full disk is not an error.
	if err := lock.Truncate(0); err == nil {
		_, _ = lock.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	}
	return lock, nil
}

// lockHolder returns the PID in the lock file, or 0.
func lockHolder(name string) int {
	pid, err := strconv.Atoi(readlimit.Text(name))
	if err != nil {
		return 0
	}
	return pid
}

// alive reports whether a process exists and is not exiting.
func alive(pid int) bool {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return false
	}
	stat, err := p.Stat()
	const exiting = 0x4 // the kernel's PF_EXITING, which a killed process has before it is a zombie, and keeps afterwards
	return err == nil && stat.Flags&exiting == 0
}

// openFile opens and validates the database. bbolt panics or faults on a damaged or truncated file, so both become a
// CorruptError.
func openFile(path string) (db *bbolt.DB, err error) {
	var file *os.File
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			// Nothing was written. bbolt keeps its lock and its mapping when it
			// panics; the mapping would keep the lock alive after closing.
			_ = unix.Flock(int(file.Fd()), unix.LOCK_UN)
			_ = file.Close()
			db, err = nil, &CorruptError{Path: path, Err: fmt.Errorf("%v", r)}
		}
	}()
	_, statErr := os.Stat(path)
	fresh := errors.Is(statErr, fs.ErrNotExist)
	options := boltOptions()
	options.OpenFile = func(name string, flag int, mode os.FileMode) (*os.File, error) {
		var err error
		file, err = os.OpenFile(name, flag, mode)
		return file, err
	}
	if db, err = bbolt.Open(path, 0o600, options); err != nil {
		return nil, openError(path, err)
	}
	if err = validateAndMigrate(path, db); err == nil && fresh {
		err = atomicfile.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

func boltOptions() *bbolt.Options {
	return &bbolt.Options{Timeout: lockTimeout, FreelistType: bbolt.FreelistMapType, InitialMmapSize: initialSize}
}

func openError(path string, err error) error {
	switch {
	case errors.Is(err, bbolterrors.ErrTimeout):
		return &LockedError{Path: path}
	case errors.Is(err, bbolterrors.ErrInvalid), errors.Is(err, bbolterrors.ErrChecksum), errors.Is(err, bbolterrors.ErrVersionMismatch):
		return &CorruptError{Path: path, Err: err}
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return newFullError(path, err)
	case errors.As(err, new(*fs.PathError)), errors.As(err, new(syscall.Errno)):
		return fmt.Errorf("cannot open %s: %w", path, err)
	}
	// bbolt's remaining errors are untyped, and concern the content.
	return &CorruptError{Path: path, Err: err}
}

// validateAndMigrate checks the format and the content, then initializes an empty file or migrates an
// older one. Both are one flushed transaction, so the format is durable before any other write.
func validateAndMigrate(path string, db *bbolt.DB) error {
	found := 0
	err := db.View(func(tx *bbolt.Tx) error {
		info, err := os.Stat(path)
		if err != nil {
			return fmt.Errorf("cannot open %s: %w", path, err)
		}
		if info.Size() < tx.Size() {
			return &CorruptError{Path: path, Err: fmt.Errorf("it is truncated to %d of %d bytes", info.Size(), tx.Size())}
		}
		meta := tx.Bucket([]byte(bucketMeta))
		if meta == nil {
			if name, _ := tx.Cursor().First(); name != nil {
				return &CorruptError{Path: path, Err: errors.New("it is a database of another program")}
			}
			return nil
		}
		found, err = strconv.Atoi(string(meta.Get([]byte(keyFormat))))
		switch {
		case err != nil || found < 1:
			return &CorruptError{Path: path, Err: errors.New("it has no format version")}
		case found > Format:
			return &NewerFormatError{Path: path, Format: found, Supported: Format}
		}
		return readAll(path, tx)
	})
	if err != nil || found == Format {
		return err
	}
	return wrapWriteError(path, db.Update(func(tx *bbolt.Tx) error {
		for _, name := range []string{bucketMeta, bucketInstances, bucketRecords, bucketObjects} {
			if _, err := tx.CreateBucketIfNotExists([]byte(name)); err != nil {
				return err
			}
		}
		return tx.Bucket([]byte(bucketMeta)).Put([]byte(keyFormat), []byte(strconv.Itoa(Format)))
	}))
}

// readAll reads every value, so that damage is detected at startup.
func readAll(path string, tx *bbolt.Tx) error {
	for _, name := range []string{bucketInstances, bucketRecords, bucketObjects} {
		if tx.Bucket([]byte(name)) == nil {
			return &CorruptError{Path: path, Err: fmt.Errorf("it has no bucket %q", name)}
		}
	}
	var walk func(*bbolt.Bucket) error
	walk = func(b *bbolt.Bucket) error {
		return b.ForEach(func(k, v []byte) error {
			if v == nil {
				return walk(b.Bucket(k))
			}
			crc32.ChecksumIEEE(v) // only to touch every page
			return nil
		})
	}
	return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error { return walk(b) })
}
