package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/store"
)

const (
	settleTime   = time.Second // a file modified more recently may be half written
	rescanPeriod = time.Minute
	connectMin   = 500 * time.Millisecond
	connectMax   = 5 * time.Second
	retryMin     = time.Minute // after a failure that the archive did not cause
	retryMax     = 30 * time.Minute
	maxArchives  = 1000
)

// unsupportedRuntimeKey is the key in attempts for a runtime that does not support imports.
const unsupportedRuntimeKey = ""

// Store is the subset of Client that a Directory uses.
type Store interface {
	Archives(ctx context.Context) (map[string]int, error)
	ImportBatch(ctx context.Context, fill func(AddFunc) error) ([]Imported, error)
	AddDigestNames(ctx context.Context) error
	ReleaseArchives(ctx context.Context, holds func(name, value string) bool) error
	Close() error
}

// Directory imports the archives in a directory, oldest first, and pins their images. A new or changed archive moves its tags. An
// unchanged archive is imported again if one of its names is missing or has lost its label, and then only restores missing names.
// Its pins end when it is removed, or when its next version is imported. Run owns the fields that mu does not guard.
type Directory struct {
	path    string
	connect func(context.Context) (Store, error)
	done    func(archive string, imported []Imported)
	failed  func(archive string, err error)

	history  history
	attempts map[string]attempt // by archive name
	migrated bool               // the images of an earlier nodelet have their digest names
	noPins   bool               // the directory is empty, and the pins of its last archives have ended

	mu         sync.Mutex
	progressed chan struct{} // closed after each scan
	busy       bool          // an import may be pending
}

// attempt is a failure to import one version of an archive.
type attempt struct {
	archive   Archive
	permanent bool // the archive is invalid, so it is not retried
	failures  int
	retryAt   time.Time
}

// NewDirectory returns a Directory whose Run creates path if needed. connect is called for each scan that finds
// archives. done and failed report each archive and must not block.
func NewDirectory(
	path string, db *store.Store, connect func(context.Context) (Store, error), done func(string, []Imported), failed func(string, error),
) *Directory {
	return &Directory{
		path: path, connect: connect, done: done, failed: failed, history: loadHistory(db),
		attempts: map[string]attempt{}, progressed: make(chan struct{}), busy: true,
	}
}

// Await waits for the next scan, after which a missing image may be present. It returns false if none is
// pending.
func (d *Directory) Await(ctx context.Context) bool {
	d.mu.Lock()
	progressed, busy := d.progressed, d.busy
	d.mu.Unlock()
	if !busy {
		return false
	}
	select {
	case <-progressed:
		return true
	case <-ctx.Done():
		return false
	}
}

func (d *Directory) setBusy(busy bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.busy = busy
}

func (d *Directory) notifyWaiters() {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.progressed)
	d.progressed = make(chan struct{})
}

// Run imports archives until ctx is done. It also rescans periodically, in case the directory cannot be watched.
func (d *Directory) Run(ctx context.Context) error {
	if err := os.MkdirAll(d.path, 0o755); err != nil {
		d.failed(d.path, fmt.Errorf("cannot create the image archive directory: %w", err))
	}
	events, stop, err := host.WatchDir(d.path)
	if err != nil {
		klog.InfoS("Cannot watch the image archives; polling once a minute", "dir", d.path, "err", err)
	}
	defer stop()
	failures := 0
	for {
		next, err := d.scan(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			failures++
			next = backoff.Delay(failures, connectMin, connectMax)
			klog.V(2).InfoS("Cannot import image archives yet", "dir", d.path, "err", err, "retry", next)
		default:
			failures = 0
			d.setBusy(next <= settleTime) // a recently modified file will be imported shortly
			d.notifyWaiters()
			// This comes last, because pulls wait for a scan. The next one tries again.
			if err := errors.Join(d.migrate(ctx), d.endPins(ctx)); err != nil {
				klog.V(2).InfoS("Cannot update the names and pins of imported images", "dir", d.path, "err", err)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-events:
			d.setBusy(true)
		case <-time.After(next):
		}
	}
}

// scan imports the missing archives and returns the delay until the next scan. It fails if containerd is unavailable.
func (d *Directory) scan(ctx context.Context) (time.Duration, error) {
	archives, err := d.list()
	if err != nil {
		d.fail(Archive{Name: d.path}, fmt.Errorf("cannot list the image archives: %w", err), time.Now())
		return rescanPeriod, nil
	}
	next := rescanPeriod
	if len(archives) == 0 {
		return next, nil
	}
	client, err := d.connect(ctx)
	if err != nil && !isUnavailable(err) {
		d.fail(Archive{Name: unsupportedRuntimeKey}, err, time.Now())
		return next, nil
	}
	if err != nil {
		return 0, err
	}
	delete(d.attempts, unsupportedRuntimeKey)
	defer func() { _ = client.Close() }()
	counts, err := client.Archives(ctx)
	if err != nil {
		return 0, err
	}
	var pending []Archive
	for _, a := range archives {
		now := time.Now()
		if a.isImported(counts) {
			d.history.add(a) // an earlier nodelet kept no history
			delete(d.attempts, a.Name)
			continue
		}
		if age := now.Sub(a.ModTime); age >= 0 && age < settleTime {
			next = min(next, settleTime-age)
			continue
		}
		if old, ok := d.attempts[a.Name]; ok && old.archive == a {
			if old.permanent || now.Before(old.retryAt) {
				continue
			}
		}
		pending = append(pending, a)
	}
	return max(next, time.Millisecond), d.load(ctx, client, pending)
}

// endPins ends the pins of the archives that are gone or replaced. In doubt a pin stays, as while the next version cannot be read.
func (d *Directory) endPins(ctx context.Context) error {
	archives, err := d.list()
	if err != nil || len(archives) == 0 && d.noPins {
		return err
	}
	client, err := d.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	counts, err := client.Archives(ctx)
	if err != nil {
		return err
	}
	err = client.ReleaseArchives(ctx, func(name, value string) bool {
		at := slices.IndexFunc(archives, func(a Archive) bool { return a.Name == name })
		if at < 0 {
			return d.mayExist(name)
		}
		_, same := archives[at].countIn(value)
		return same || !archives[at].isImported(counts)
	})
	d.noPins = err == nil && len(archives) == 0
	return err
}

func (d *Directory) mayExist(name string) bool {
	_, err := os.Lstat(filepath.Join(d.path, name))
	return !errors.Is(err, fs.ErrNotExist)
}

// migrate adds digest names until that has succeeded once.
func (d *Directory) migrate(ctx context.Context) error {
	if d.migrated {
		return nil
	}
	client, err := d.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	err = client.AddDigestNames(ctx)
	d.migrated = err == nil
	return err
}

// list returns the archives, oldest first and then by name. It drops the recorded imports and failures of removed files.
func (d *Directory) list() ([]Archive, error) {
	entries, err := os.ReadDir(d.path) // sorted
	if err != nil {
		return nil, err
	}
	var archives []Archive
	present := map[string]bool{unsupportedRuntimeKey: true}
	for _, e := range entries {
		if !isArchive(e.Name()) || len(archives) >= maxArchives {
			continue
		}
		info, err := os.Stat(filepath.Join(d.path, e.Name()))
		if err != nil || !info.Mode().IsRegular() {
			continue // removed meanwhile, or not a regular file
		}
		present[e.Name()] = true
		archives = append(archives, Archive{Name: e.Name(), Size: info.Size(), ModTime: info.ModTime()})
	}
	maps.DeleteFunc(d.attempts, func(name string, _ attempt) bool { return !present[name] })
	d.history.prune(func(name string) bool { return present[name] || d.mayExist(name) })
	slices.SortStableFunc(archives, func(a, b Archive) int { return a.ModTime.Compare(b.ModTime) })
	return archives, nil
}

func isArchive(name string) bool {
	if strings.HasPrefix(name, ".") {
		return false // temporary files of rsync and editors
	}
	suffixes := []string{".tar", ".tar.gz", ".tgz", ".tar.zst"}
	return slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(name, suffix) })
}

// load imports archives as one batch. It returns an error only if containerd is unavailable or ctx is done.
func (d *Directory) load(ctx context.Context, client Store, pending []Archive) error {
	if len(pending) == 0 {
		return nil
	}
	failures := map[string]error{} // by archive name
	imported, batchErr := client.ImportBatch(ctx, func(add AddFunc) error {
		for _, a := range pending {
			err := d.add(add, a)
			if ctx.Err() != nil || isUnavailable(err) {
				return cmp.Or(ctx.Err(), err)
			}
			failures[a.Name] = err
			if err != nil {
				d.fail(a, err, time.Now())
			}
		}
		return nil
	})
	if ctx.Err() != nil || isUnavailable(batchErr) {
		return cmp.Or(ctx.Err(), batchErr)
	}
	for _, a := range pending {
		switch {
		case failures[a.Name] != nil:
		case batchErr != nil:
			d.fail(a, batchErr, time.Now())
		default:
			delete(d.attempts, a.Name)
			d.history.add(a)
			if own := slices.DeleteFunc(slices.Clone(imported), func(i Imported) bool { return i.Archive != a.Name }); len(own) > 0 {
				d.done(a.Name, own)
			}
		}
	}
	return nil
}

func (d *Directory) add(add AddFunc, a Archive) error {
	file, err := os.Open(filepath.Join(d.path, a.Name))
	if err != nil {
		return fmt.Errorf("cannot read the archive: %w", err)
	}
	defer func() { _ = file.Close() }()
	return add(file, ImportOptions{Pin: true, Archive: &a, Repeated: d.history.has(a)})
}

// fail records a failure, and reports it once per version of an archive.
func (d *Directory) fail(a Archive, err error, now time.Time) {
	_, permanent := errors.AsType[*ArchiveError](err)
	next := attempt{archive: a, permanent: permanent, failures: 1}
	old, again := d.attempts[a.Name]
	if again = again && old.archive == a; again {
		next.failures += old.failures
	}
	next.retryAt = now.Add(backoff.Delay(next.failures, retryMin, retryMax))
	d.attempts[a.Name] = next
	if !again {
		d.failed(cmp.Or(a.Name, d.path), err)
	}
}
