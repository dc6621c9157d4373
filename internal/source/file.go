package source

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/readlimit"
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
				soon()
			}
			continue
		case _, ok := <-w.err: // an overflow only means to look
			if !ok {
				w.close() // it is opened again
			}
			soon()
			continue
		case s.every = <-f.rescans.channel():
			soon()
			continue
		case <-f.syncs.channel():
			soon()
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
	w.follow(s.path, s.links)
	links, began := s.links, time.Now()
	settled, err := s.scan(began)
	d.recordScan(began, settled, err)
	if !slices.Equal(links, s.links) {
		w.follow(s.path, s.links)
		s.young = true // a target may have changed before it was watched
	}
	extra := slices.Clone(s.notes)
	if p, ok := w.problem(s.path); ok {
		extra = append(extra, p)
	}
	if err != nil {
		p := objects.Problem{Origin: s.path, Reason: "Unreadable", Message: err.Error()}
		if d.any {
			p.KeptLastGood = true
			p.Message += "; the last good set stays in force"
		}
		extra = append(extra, p)
	} else if s.absent {
		extra = append(extra, objects.Problem{
			Origin: s.path, Reason: objects.ReasonMissing,
			Message: fmt.Sprintf("cannot find %s: no pods are taken from it", s.path),
		})
	}
	set := s.held.set(extra...)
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
	every := s.every
	if every <= 0 {
		every = scanEvery
	}
	if w.fault != nil {
		every = min(every, scanEveryBlind)
	}
	return every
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
	if d.any && apiequality.Semantic.DeepEqual(s, d.set) {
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

// scanner turns listings into held objects. The goroutine of Run owns it.
type scanner struct {
	path   string
	held   *lastGoodStore
	files  map[string]*followed
	links  []string
	every  time.Duration
	absent bool
	young  bool // some file is to be read once more
	notes  []objects.Problem
	// parsers read the objects of files, so that a large file does not hold up others.
	parsers errgroup.Group
	parse   func(source, origin string, data []byte) parsed
}

// followed is what is known of one file.
type followed struct {
	taken bool  // the version with this timestamp was read and parsed
	young bool  // it may have been changed since without a trace
	stamp stamp // of the version that was read
	seen  stamp // of the version that is being waited for
	since time.Time
	gone  time.Time // when it was first missed
	// deleted is set if a command removed the file, so that it is not expected back.
	deleted bool
	// objects gets what a parser finds in the file; nil when none is at work.
	objects chan parsed
}

func newScanner(path string, lastGood map[string][]objects.Object) *scanner {
	s := &scanner{path: path, held: newHeld(objects.FileName, lastGood), files: map[string]*followed{}, parse: parse}
	for origin := range lastGood {
		s.files[origin] = &followed{}
	}
	s.parsers.SetLimit(slowFiles)
	return s
}

// scan lists the path and reads what has changed. It says whether everything
// is settled; what is not stays as it was.
func (s *scanner) scan(now time.Time) (bool, error) {
	l, err := list(s.path)
	if err != nil {
		return true, err
	}
	s.links, s.absent, s.young, s.notes = l.links, l.missing, false, nil
	for _, name := range l.ignored {
		s.notes = append(s.notes, ignoredNote(name, ignoredName(filepath.Base(name))))
	}
	settled, parsing := true, false
	for name, file := range l.files {
		if !s.look(name, file, now) {
			settled = false
		}
		parsing = parsing || s.files[name].objects != nil
	}
	complete := settled // otherwise the objects of a deleted file may have moved to one that is unread
	for name, known := range s.files {
		if _, there := l.files[name]; there {
			continue
		}
		if known.gone.IsZero() {
			known.gone = now
		}
		// A file that is still parsed may be this one under another name.
		if now.Sub(known.gone) < vanish && (!known.deleted || !complete) || parsing {
			settled = false
			continue
		}
		delete(s.files, name)
		s.held.forget(name)
	}
	return settled, nil
}

// noteDeletion handles the name of an event.
func (s *scanner) noteDeletion(name string) {
	if path, ok := atomicfile.DeletedFile(name); ok && s.files[path] != nil {
		s.files[path].deleted = true
	}
}

// look reads a file if there is a new version and nobody is writing it.
func (s *scanner) look(name string, file listed, now time.Time) bool {
	known, ok := s.files[name]
	if !ok {
		known = &followed{}
		s.files[name] = known
	}
	known.gone, known.deleted = time.Time{}, false
	if known.objects != nil && !s.take(name, known, 0) {
		return false
	}
	if file.err != nil {
		known.taken = false
		s.held.fail(name, "Unreadable", file.err.Error())
		return true
	}
	if known.taken && known.stamp == file.stamp && !known.young {
		return true
	}
	if known.since.IsZero() || known.seen != file.stamp {
		known.seen, known.since = file.stamp, now
	}
	if now.Sub(known.since) < settling(name) {
		return false
	}
	data, err := read(name, file.stamp)
	if errors.Is(err, errTorn) {
		return false
	}
	known.young = now.Sub(file.stamp.changed).Abs() < tick
	s.young = s.young || known.young
	known.taken, known.stamp, known.since = err == nil, file.stamp, time.Time{}
	if err != nil {
		s.held.fail(name, "Unreadable", err.Error())
		return true
	}
	result := make(chan parsed, 1)
	s.parsers.Go(func() error {
		result <- s.parse(objects.FileName, name, data)
		return nil
	})
	known.objects = result
	return s.take(name, known, moment)
}

// settling returns how long a file must not have changed before it is read.
func settling(name string) time.Duration {
	file, err := os.Open(name)
	if err != nil {
		return quiet
	}
	writing, known := readlimit.BeingWritten(file)
	known = file.Close() == nil && known
	switch {
	case writing:
		return patience
	case !known || !isUsual(name):
		return quiet
	}
	return 0
}

// take takes over the objects of a file, if its parser is done within a time.
func (s *scanner) take(name string, known *followed, patience time.Duration) bool {
	select {
	case result := <-known.objects:
		known.objects = nil
		if result.unrelated && !isUsual(name) && name != s.path && len(s.held.origin(name).items) == 0 {
			result = parsed{problems: []objects.Problem{ignoredNote(name, "it is not a manifest")}}
		}
		s.held.replace(name, result)
		return true
	case <-time.After(patience):
		return false
	}
}
