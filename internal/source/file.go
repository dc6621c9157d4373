package source

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// File is a source that reads manifests from a directory or from one file.
type File struct {
	// Path is an absolute path.
	Path string
	// ScanPeriod is the period of the full directory listing. The default is 20 s.
	ScanPeriod time.Duration
	// LastGood are the objects loaded before the agent restarted, by file path. They are used in place of broken files.
	LastGood map[string][]objects.Object
	Checks

	problems
	rescans latestValue[time.Duration]
	syncs   latestValue[struct{}]
	synced  atomic.Pointer[time.Time] // start of the last complete scan whose result was received
	// newWatcher and parse replace the watcher and the parser in tests.
	newWatcher func() (watcher, error)
	parse      func(source, origin string, data []byte) parsedManifest
}

// A file that is renamed into place is read at once. Only files that are being written or remove objects are delayed.
const (
	defaultScanPeriod = 20 * time.Second
	pollPeriod        = time.Second // while inotify is unavailable
	// coalesceDelay batches the events of one change.
	coalesceDelay = 2 * time.Millisecond
	// minScanInterval is the minimum interval between scans.
	minScanInterval = 10 * time.Millisecond
	// quietPeriod is how long a file must be unchanged if it is unknown whether a writer has it open.
	quietPeriod = 50 * time.Millisecond
	// writerTimeout is how long to wait for an idle writer to close the file.
	writerTimeout = 2 * time.Second
	// removalDelay is how long a file must be missing, or lack some objects, before they are removed. Editors move the old
	// version away before they write the new one, and an object may be on its way to another file.
	removalDelay = 150 * time.Millisecond
	// parseWait is how long a scan waits for one file's parser before it continues with other files.
	parseWait = 100 * time.Millisecond
	// bulkChangeFiles is the number of changed files from which the whole directory is listed, so that they take effect together.
	bulkChangeFiles = 8
	// maxParsers limits concurrent parsers, to bound their memory.
	maxParsers = 4
	// mtimeGranularity exceeds the granularity of file timestamps. A file that was modified this recently is read again, because a
	// second write might not change them.
	mtimeGranularity = 25 * time.Millisecond
)

// Rescan triggers a full scan and sets the period of later ones.
func (f *File) Rescan(period time.Duration) { f.rescans.put(period) }

// Run sends the full set of objects after each change until ctx is done. A newer set replaces one that has not been
// received, so a slow receiver never delays scans. A missing directory is an empty set; an unreadable one keeps the
// last set.
func (f *File) Run(ctx context.Context, out chan<- objects.Set) error {
	if !filepath.IsAbs(f.Path) {
		return fmt.Errorf("cannot watch %q: the path is not absolute", f.Path)
	}
	s := newScanner(filepath.Clean(f.Path), f.LastGood)
	s.period = f.ScanPeriod
	s.lastGood.use(f.Checks)
	if f.parse != nil {
		s.parse = f.parse
	}
	// Parsers finish within seconds and return no error.
	defer func() { _ = s.parsers.Wait() }()
	w := newWatchSet(f.newWatcher)
	defer w.close()
	var delivery outbox
	timer := time.NewTimer(0)
	defer timer.Stop()
	next, scanned := time.Now(), time.Time{}
	// Events only move the next scan earlier, so a stream of them cannot postpone it.
	scheduleScan := func() {
		at := time.Now().Add(max(coalesceDelay, minScanInterval-time.Since(scanned)))
		if at.Before(next) {
			next = at
			timer.Reset(time.Until(at))
		}
	}
	relist := func() {
		s.relist = true
		scheduleScan()
	}
	for {
		if !delivery.waiting {
			f.synced.Store(delivery.scanned)
		}
		select {
		case <-ctx.Done():
			return nil
		case delivery.channel(out) <- delivery.set:
			delivery.sent()
			continue
		case event, ok := <-w.event:
			s.recordCommand(event.Name)
			if w.relevant(event, ok) {
				s.recordChange(event.Name)
				scheduleScan()
			}
			continue
		case w.lastErr = <-w.err: // an overflow may hide the loss of a watch
			w.close() // the next scan reopens it
			relist()
			continue
		case s.period = <-f.rescans.channel():
			relist()
			continue
		case <-f.syncs.channel():
			relist()
			continue
		case <-timer.C:
		}
		wait := f.scan(s, w, &delivery)
		scanned = time.Now()
		next = scanned.Add(wait)
		timer.Reset(wait)
	}
}

// scan runs one scan and returns the delay until the next.
func (f *File) scan(s *scanner, w *watchSet, o *outbox) time.Duration {
	// Watch before listing, so that no change is missed.
	if s.relist = s.relist || s.untilRelist(w) <= 0; s.relist || len(s.links) > 0 {
		w.update(s.path, s.links)
	}
	links := s.links
	settled, err := s.scan(time.Now())
	if !slices.Equal(links, s.links) {
		w.update(s.path, s.links)
		s.recentlyModified = true // a target may have changed before it was watched
	}
	if s.awaitsSwitch(settled) {
		return minScanInterval
	}
	o.recordScan(s.listedAt, settled, err)
	set := s.lastGood.buildSet(s.pathProblems(w, err, o.offered)...)
	set.Commit, set.Provenance = s.commit.ID, s.provenance()
	f.newest.Store(&set.Problems)
	switch {
	case err != nil && !o.offered:
		// Sending nothing keeps the source unready; an empty set would kill pods.
	case !settled && !o.offered:
		// Do not send the first set until every file has been read.
	default:
		o.offer(set)
	}
	if !settled {
		return minScanInterval
	}
	if s.recentlyModified {
		return mtimeGranularity
	}
	return s.untilRelist(w)
}

// pathProblems returns the problems that are not about the content of a manifest. err is the result of the last scan.
func (s *scanner) pathProblems(w *watchSet, err error, delivered bool) []objects.Problem {
	out := slices.Clone(s.notes)
	for _, name := range s.ignored {
		out = append(out, ignoredFileProblem(name, ignoreReason(filepath.Base(name))))
	}
	if p, ok := w.problem(s.path); ok {
		out = append(out, p)
	}
	if err != nil {
		p := objects.Problem{Origin: s.path, Reason: objects.ReasonUnreadable, Message: err.Error()}
		if delivered {
			p.KeptLastGood, p.HoldsOrigin = true, true
			p.Message += "; the last good set stays in force"
		}
		out = append(out, p)
	} else if s.absent {
		out = append(out, objects.Problem{
			Origin: s.path, Reason: objects.ReasonMissing,
			Message: fmt.Sprintf("cannot find %s: treating it as empty", s.path),
		})
	}
	return out
}

// untilRelist returns the time until the periodic listing, which finds changes without an event.
func (s *scanner) untilRelist(w *watchSet) time.Duration {
	period := s.period
	if period <= 0 {
		period = defaultScanPeriod
	}
	if w.lastErr != nil {
		period = min(period, pollPeriod)
	}
	return period + s.listingTook - time.Since(s.listedAt) // measured from the end of the last listing, which may be slow
}

// outbox holds the latest set until it is received. It is owned by Run's goroutine.
type outbox struct {
	set     objects.Set
	waiting bool
	offered bool       // a set was offered before
	scanned *time.Time // start of the last complete scan
}

func (o *outbox) recordScan(began time.Time, settled bool, err error) {
	if settled && err == nil {
		o.scanned = &began
	}
}

func (o *outbox) offer(s objects.Set) {
	if o.offered && s.Equal(&o.set) {
		return
	}
	o.set, o.waiting, o.offered = s, true, true
}

func (o *outbox) sent() { o.waiting = false }

// channel returns nil, which never receives, while there is nothing to send.
func (o *outbox) channel(out chan<- objects.Set) chan<- objects.Set {
	if o.waiting {
		return out
	}
	return nil
}
