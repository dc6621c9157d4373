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
	// ScanEvery is how often to look when no event told to; 20 s when zero.
	ScanEvery time.Duration
	// LastGood is what the source delivered before the agent was started again, by
	// origin. It stands in for broken files.
	LastGood map[string][]objects.Object
	// PodAPIAccess is the setting of that name, for Review.
	PodAPIAccess bool

	problems
	rescans latestValue[time.Duration]
	syncs   latestValue[struct{}]
	synced  atomic.Pointer[time.Time] // start of the last complete scan whose set was delivered
	// newWatcher and parse replace the watcher and the parser in tests.
	newWatcher func() (watcher, error)
	parse      func(source, origin string, data []byte) parsed
}

// How long to wait for what. Everything that a rename put into place is read at
// once; only what is being written, or went away, gets time.
const (
	scanEvery      = 20 * time.Second
	scanEveryBlind = time.Second // without events
	// coalesce gathers the events of one change.
	coalesce = 2 * time.Millisecond
	// pause lies between two scans, however many events there are.
	pause = 10 * time.Millisecond
	// quiet is how long a file must not have changed when it cannot be told
	// whether someone is writing it.
	quiet = 50 * time.Millisecond
	// patience is how long to wait for someone who has the file open and does
	// not write.
	patience = 2 * time.Second
	// vanish is how long a file must be gone before its pods are: editors move
	// the old version away before they write the new one.
	vanish = 150 * time.Millisecond
	// moment is how long to wait for the objects of a file before others are looked at.
	moment = 100 * time.Millisecond
	// bulk is the number of changed files from which the whole directory is listed, so that they take effect together.
	bulk = 8
	// slowFiles is how many files may take longer than that at one time: each needs memory.
	slowFiles = 4
	// tick is longer than the steps in which file systems count time. A file
	// that was changed less than that before it was read is read once more,
	// since a second change within the step leaves no trace in its times.
	tick = 25 * time.Millisecond
)

// Rescan makes Run look now, and from then on as often as given.
func (f *File) Rescan(every time.Duration) { f.rescans.put(every) }

// Run delivers the set whenever it has changed, until the context ends. Sends
// never delay the reading: a set that nobody took yet is replaced by a newer
// one. A directory that does not exist is an empty set; one that cannot be read
// leaves the last set in force.
func (f *File) Run(ctx context.Context, out chan<- objects.Set) error {
	if !filepath.IsAbs(f.Path) {
		return fmt.Errorf("cannot watch %q: the path is not absolute", f.Path)
	}
	s := newScanner(filepath.Clean(f.Path), f.LastGood)
	s.every, s.held.podAPIAccess = f.ScanEvery, f.PodAPIAccess
	if f.parse != nil {
		s.parse = f.parse
	}
	// A parser ends by itself, within seconds, and reports no error.
	defer func() { _ = s.parsers.Wait() }()
	w := newWatching(f.newWatcher)
	defer w.close()
	var delivery delivery
	timer := time.NewTimer(0)
	defer timer.Stop()
	next, scanned := time.Now(), time.Time{}
	// Events only bring the next look forward: a stream of them must not put it
	// off for ever.
	soon := func() {
		at := time.Now().Add(max(coalesce, pause-time.Since(scanned)))
		if at.Before(next) {
			next = at
			timer.Reset(time.Until(at))
		}
	}
	relist := func() {
		s.relist = true
		soon()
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
			s.noteDeletion(event.Name)
			if w.relevant(event, ok) {
				s.noteChange(event.Name)
				soon()
			}
			continue
		case w.fault = <-w.err: // an overflow may hide the loss of a watch
			w.close() // the next scan reopens it
			relist()
			continue
		case s.every = <-f.rescans.channel():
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

// scan looks once, and says when to look again.
func (f *File) scan(s *scanner, w *watching, d *delivery) time.Duration {
	// Watches come before the listing, so that no change falls between.
	if s.relist = s.relist || s.untilRelist(w) <= 0; s.relist || len(s.links) > 0 {
		w.follow(s.path, s.links)
	}
	links := s.links
	settled, err := s.scan(time.Now())
	d.recordScan(s.listed, settled, err)
	if !slices.Equal(links, s.links) {
		w.follow(s.path, s.links)
		s.young = true // a target may have changed before it was watched
	}
	set := s.held.set(s.pathProblems(w, err, d.any)...)
	f.newest.Store(&set.Problems)
	switch {
	case err != nil && !d.any:
		// Silence keeps the source not ready; an empty set would kill pods.
	case !settled && !d.any:
		// The first set must be whole.
	default:
		d.offer(set)
	}
	if !settled {
		return pause
	}
	if s.young {
		return tick
	}
	return s.untilRelist(w)
}

// pathProblems returns the problems that concern no manifest. err is the result of the last scan.
func (s *scanner) pathProblems(w *watching, err error, delivered bool) []objects.Problem {
	var out []objects.Problem
	for _, name := range s.ignored {
		out = append(out, ignoredNote(name, ignoredName(filepath.Base(name))))
	}
	if p, ok := w.problem(s.path); ok {
		out = append(out, p)
	}
	if err != nil {
		p := objects.Problem{Origin: s.path, Reason: "Unreadable", Message: err.Error()}
		if delivered {
			p.KeptLastGood = true
			p.Message += "; the last good set stays in force"
		}
		out = append(out, p)
	} else if s.absent {
		out = append(out, objects.Problem{
			Origin: s.path, Reason: objects.ReasonMissing,
			Message: fmt.Sprintf("cannot find %s: no pods are taken from it", s.path),
		})
	}
	return out
}

// untilRelist returns the time until the periodic listing, which finds changes without an event.
func (s *scanner) untilRelist(w *watching) time.Duration {
	every := s.every
	if every <= 0 {
		every = scanEvery
	}
	if w.fault != nil {
		every = min(every, scanEveryBlind)
	}
	return every + s.listingTook - time.Since(s.listed) // from its end, or a slow listing would repeat at once
}

// delivery holds the newest set until someone takes it. The goroutine of Run
// owns it.
type delivery struct {
	set     objects.Set
	waiting bool
	any     bool       // a set was offered before
	scanned *time.Time // start of the last complete scan
}

func (d *delivery) recordScan(began time.Time, settled bool, err error) {
	if settled && err == nil {
		d.scanned = &began
	}
}

func (d *delivery) offer(s objects.Set) {
	if d.any && s.Equal(&d.set) {
		return
	}
	d.set, d.waiting, d.any = s, true, true
}

func (d *delivery) sent() { d.waiting = false }

// channel returns nil, which never receives, while there is nothing to send.
func (d *delivery) channel(out chan<- objects.Set) chan<- objects.Set {
	if d.waiting {
		return out
	}
	return nil
}
