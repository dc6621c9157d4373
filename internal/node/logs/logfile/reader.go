package logfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/klauspost/compress/gzip"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Bounds of the changeover from one segment to the next.
const (
	// settlePoll is how often to look whether a renamed segment is still written
	// to, and settleTime how long to wait for that at most: the runtime makes the
	// new file before it has emptied its buffers into the old one, and the last line
	// of that may go on in the new one.
	settlePoll = 50 * time.Millisecond
	settleTime = 5 * time.Second
	// lingerTime is how long the old one is looked at all the same: nothing is lost
	// where the runtime took longer than that.
	lingerTime = 5 * time.Second
	// openTries is how often to look for a segment that was renamed in between.
	openTries = 20
)

// reader reads the log of one instance, in order, from segment to segment. It
// belongs to one goroutine.
type reader struct {
	path string         // of the current file
	at   *segmentReader // nil before the first segment is there
	old  *segmentReader // a segment that is read to its end, which may still grow
	// oldUntil is until when old is looked at, and settled since when the end of at
	// has been reached while there is a next segment.
	oldUntil time.Time
	settled  time.Time
}

// segmentReader is a segment that is being read.
type segmentReader struct {
	file *os.File
	in   io.Reader
	info os.FileInfo
	// seg is what the segment was called when it was opened or last looked for.
	seg    segment
	offset int64 // of what was read, in a plain segment
	skip   int64 // how many lines are left out first
	split  splitter
	// stream is the stream whose lines are skipped, empty for both.
	stream string
}

func openTape(s segment) (*segmentReader, error) {
	f, err := open(s.path)
	if err != nil {
		return nil, err
	}
	t := &segmentReader{file: f, in: f, seg: s}
	if t.info, err = f.Stat(); err == nil && s.gzip {
		t.in, err = gzip.NewReader(f)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot read the log %s: %w", s.path, err), f.Close())
	}
	return t, nil
}

// beginning returns how a plain segment begins: the time of its first line, to
// the nanosecond, is in it.
func beginning(f io.ReaderAt) ([]byte, error) {
	head := make([]byte, headBytes)
	n, err := f.ReadAt(head, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return head[:n], err
}

// copy passes on what there is now.
func (t *segmentReader) copy(out *Output) error {
	return t.split.copy(countedReader{t}, func(l line) error {
		if t.skip > 0 {
			if !l.partial && (t.stream == "" || string(l.stream) == t.stream) {
				t.skip--
			}
			return nil
		}
		return out.line(l)
	})
}

// countedReader keeps the offset of a tape.
type countedReader struct{ t *segmentReader }

func (c countedReader) Read(p []byte) (int, error) {
	n, err := c.t.in.Read(p)
	c.t.offset += int64(n)
	return n, err
}

// rewind starts over with a file that became shorter: somebody emptied it.
func (t *segmentReader) rewind() error {
	info, err := t.file.Stat()
	if err != nil || t.seg.gzip || info.Size() >= t.offset {
		return err
	}
	_, err = t.file.Seek(0, io.SeekStart)
	t.offset, t.split = 0, splitter{}
	return err
}

func (r *reader) close() {
	for _, t := range []*segmentReader{r.at, r.old} {
		if t != nil {
			_ = t.file.Close() // it was only read
		}
	}
	r.at, r.old = nil, nil
}

// copy passes on all that there is now, through all segments. live says that the
// instance may still write: then the newest segment is not left for good before
// its end is certain.
func (r *reader) copy(out *Output, live bool, now time.Time) error {
	for {
		if err := r.copyOld(out, now); err != nil {
			return err
		}
		if r.at == nil {
			next, err := r.next("")
			if err != nil || next == nil {
				return err
			}
			r.at = next
		}
		if err := r.at.copy(out); err != nil {
			return err
		}
		moved, err := r.move(out, live, now)
		if err != nil || !moved {
			return err
		}
	}
}

// end passes on what is left when nothing more will be written.
func (r *reader) end(out *Output) error {
	for _, t := range []*segmentReader{r.old, r.at} {
		if t == nil {
			continue
		}
		if err := t.split.end(out.line); err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) copyOld(out *Output, now time.Time) error {
	if r.old == nil {
		return nil
	}
	if err := r.old.copy(out); err != nil {
		return err
	}
	if now.After(r.oldUntil) {
		return r.dropOld(out)
	}
	return nil
}

func (r *reader) dropOld(out *Output) error {
	if r.old == nil {
		return nil
	}
	err := r.old.split.end(out.line)
	_ = r.old.file.Close() // it was only read
	r.old = nil
	return err
}

// move goes on to the next segment, if there is one and the present one is read
// to its end.
func (r *reader) move(out *Output, live bool, now time.Time) (bool, error) {
	renamed, err := r.locate()
	if err != nil || !renamed {
		return false, errors.Join(err, r.at.rewind())
	}
	next, err := r.next(r.at.seg.stamp)
	if err != nil || next == nil {
		return false, err
	}
	if r.settled.IsZero() {
		r.settled = now
	}
	// A segment that is not followed by the current file was done with long ago.
	writing, _ := readlimit.BeingWritten(r.at.file)
	writing = writing && live && next.seg.current() && !r.at.seg.gzip
	// What was written since the last look; when nobody writes, that is all.
	if err := r.at.copy(out); err != nil {
		return false, errors.Join(err, next.file.Close())
	}
	if writing && now.Sub(r.settled) < settleTime {
		return false, next.file.Close()
	}
	if err := r.dropOld(out); err != nil {
		return false, errors.Join(err, next.file.Close())
	}
	r.old, r.oldUntil = r.at, now.Add(lingerTime)
	r.at, r.settled = next, time.Time{}
	return true, nil
}

// locate finds out what the segment that is being read is called now, and reports
// whether it is one that was rotated away.
func (r *reader) locate() (renamed bool, err error) {
	t := r.at
	if t.seg.gzip {
		return true, nil
	}
	// A file that is renamed while a directory is listed may not be listed at all.
	for range 3 {
		all, err := segments(r.path)
		if err != nil {
			return false, err
		}
		for _, s := range all {
			if !s.gzip && sameFile(s.path, t.info) {
				t.seg = s
				return !s.current(), nil
			}
		}
		// It may have been empty when it was opened, so how it begins is read now.
		first, err := beginning(t.file)
		if err != nil {
			return false, fmt.Errorf("cannot read the log %s: %w", t.seg.path, err)
		}
		for _, s := range all {
			if s.gzip && len(first) > 0 && bytes.HasPrefix(headOf(s), first) {
				t.seg = s
				return true, nil
			}
		}
	}
	return true, r.pass(t)
}

// pass gives a segment that is gone, since too many came after it, the place that
// it had: before those that begin later.
func (r *reader) pass(t *segmentReader) error {
	all, err := segments(r.path)
	if err != nil {
		return err
	}
	head, err := beginning(t.file)
	if err != nil {
		return fmt.Errorf("cannot read the log %s: %w", t.seg.path, err)
	}
	first := parse(head)
	began, known := first.time()
	t.seg.stamp = beforeAll
	for _, s := range all {
		if at, ok := firstTime(s); known && ok && !s.current() && !at.After(began) {
			t.seg.stamp = s.stamp
		}
	}
	return nil
}

// beforeAll comes before every timestamp.
const beforeAll = "0"

// next opens the segment that comes after a timestamp, or nil when there is none yet.
func (r *reader) next(after string) (*segmentReader, error) {
	for range openTries {
		all, err := segments(r.path)
		if err != nil {
			return nil, err
		}
		s, ok := following(all, after)
		if !ok {
			return nil, nil //nolint:nilnil // none is a result
		}
		t, err := openTape(s)
		if errors.Is(err, fs.ErrNotExist) {
			continue // it was renamed or compressed
		}
		if err != nil || !s.current() {
			return t, err
		}
		// Was it rotated between the listing and the opening, then another one is
		// called so now, and there is one in between.
		again, err := segments(r.path)
		if err != nil {
			return nil, errors.Join(err, t.file.Close())
		}
		if s, ok := following(again, after); !ok || s.current() || sameFile(s.path, t.info) {
			return t, nil
		}
		_ = t.file.Close()
	}
	return nil, fmt.Errorf("cannot read the log %s: it is rotated faster than it can be opened", r.path)
}

// following returns the first segment after a timestamp.
func following(all []segment, after string) (segment, bool) {
	for _, s := range all {
		if s.current() || s.stamp > after {
			return s, true
		}
	}
	return segment{}, false
}
