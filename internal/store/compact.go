package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"nodelet.dev/nodelet/internal/host/atomicfile"
)

// compactSuffix names the copy that Compact renames over the state file.
const compactSuffix = ".new"

// Compact commits pending writes and replaces the file with a copy that has no free pages, which still hold deleted
// values such as Secrets. No other goroutine may use the store meanwhile.
func (s *Store) Compact() error {
	s.mu.Lock()
	if err := s.unlockAndFlush(); err != nil {
		return err
	}
	path := s.path + compactSuffix
	_ = os.Remove(path) // left by a crash
	db, err := bbolt.Open(path, 0o600, boltOptions())
	if err != nil {
		return fmt.Errorf("cannot compact %s: %w", s.path, err)
	}
	if err = bbolt.Compact(db, s.db, 0); err == nil {
		err = os.Rename(path, s.path)
	}
	if err != nil {
		return fmt.Errorf("cannot compact %s: %w", s.path, errors.Join(err, db.Close(), os.Remove(path)))
	}
	preallocate(s.path, db)
	s.mu.Lock()
	db, s.db = s.db, db
	s.mu.Unlock()
	return errors.Join(db.Close(), atomicfile.SyncDir(filepath.Dir(s.path)))
}
