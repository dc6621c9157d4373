package source

import (
	"crypto/sha256"
	"errors"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// scanner turns listings into held objects. The goroutine of Run owns it.
type scanner struct {
	path    string
	held    *lastGoodStore
	files   map[string]*followed
	links   []string
	every   time.Duration
	absent  bool
	young   bool // some file is to be read once more
	ignored []string
	// The next scan reads only the entries that events named, the unsettled ones and the links, unless relist is set.
	changed, unsettled map[string]bool
	relist             bool
	listed             time.Time // when the whole path was last listed
	listingTook        time.Duration
	// parsers read the objects of files, so that a large file does not hold up others.
	parsers errgroup.Group
	parse   func(source, origin string, data []byte) parsed
}

// followed is what is known of one file.
type followed struct {
	taken bool              // the version with this timestamp was read and parsed
	young bool              // it may have been changed since without a trace
	stamp stamp             // of the version that was read
	seen  stamp             // of the version that is being waited for
	hash  [sha256.Size]byte // of the version that was parsed
	since time.Time
	gone  time.Time // when it was first missed
	// deleted is set if a command removed the file, so that it is not expected back.
	deleted bool
	// objects gets what a parser finds in the file; nil when none is at work.
	objects chan parsed
}

func newScanner(path string, lastGood map[string][]objects.Object) *scanner {
	s := &scanner{
		path: path, held: newHeld(objects.FileName, lastGood), files: map[string]*followed{}, parse: parse,
		changed: map[string]bool{}, unsettled: map[string]bool{}, relist: true,
	}
	for origin := range lastGood {
		s.files[origin] = &followed{}
	}
	s.parsers.SetLimit(slowFiles)
	return s
}

// scan reads what has changed, and reports whether all files are settled. The others keep their previous objects.
func (s *scanner) scan(now time.Time) (settled bool, err error) {
	names := s.changed
	s.changed = map[string]bool{}
	if !s.relist {
		maps.Copy(names, s.unsettled)
		for _, name := range slices.Concat(s.links, s.ignored) { // a link's target changes under another name
			names[name] = true
		}
		// A removed object may have moved to a file whose event is still to come.
		if l, err := listEntries(names); err == nil {
			if settled := s.read(l, maps.Keys(names), now); !s.held.shrank && !s.relist {
				return settled, nil
			}
		}
	}
	s.relist, s.listed = true, now
	defer func() { s.listingTook = time.Since(now) }()
	l, err := list(s.path)
	if err != nil {
		return true, err
	}
	settled = s.read(l, maps.Keys(s.files), now)
	s.relist = l.missing
	return settled, nil
}

// read applies a listing of the given names. Only a complete listing forgets files; a partial one requests it.
func (s *scanner) read(l listing, names iter.Seq[string], now time.Time) (settled bool) {
	s.links, s.absent, s.young, s.ignored, s.unsettled = l.links, l.missing, false, l.ignored, map[string]bool{}
	settled, parsing := true, false
	for name, file := range l.files {
		if done := s.look(name, file, now); !done || s.files[name].young {
			settled, s.unsettled[name] = settled && done, true
		}
		parsing = parsing || s.files[name].objects != nil
	}
	complete := settled // otherwise the objects of a deleted file may have moved to one that is unread
	for name := range names {
		if _, there := l.files[name]; there || s.files[name] == nil {
			continue
		}
		switch {
		case s.files[name].mayReturn(now, complete) || parsing: // a file that is still parsed may be this one, renamed
			settled, s.unsettled[name] = false, true
		case !s.relist:
			s.relist = true
			return false
		default:
			delete(s.files, name)
			s.held.forget(name)
		}
	}
	return settled
}

// mayReturn notes that a file is missing, and reports whether its objects must stay for now.
func (f *followed) mayReturn(now time.Time, othersRead bool) bool {
	if f.gone.IsZero() {
		f.gone = now
	}
	return now.Sub(f.gone) < vanish && (!f.deleted || !othersRead)
}

// noteChange records the name of an event for the next scan.
func (s *scanner) noteChange(name string) {
	if filepath.Dir(name) != s.path || len(s.changed) >= bulk {
		s.relist = true
	} else {
		s.changed[name] = true
	}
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
		s.held.fail(name, file.err.Error())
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
	hash := sha256.Sum256(data)
	unchanged := known.taken && known.hash == hash
	known.taken, known.stamp, known.hash, known.since = err == nil, file.stamp, hash, time.Time{}
	if err != nil {
		s.held.fail(name, err.Error())
		return true
	}
	if unchanged {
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
