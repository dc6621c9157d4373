package logfile

import (
	"bytes"
	"time"
)

// The streams of a container.
const (
	Stdout = "stdout"
	Stderr = "stderr"
)

// chunkBytes is the longest piece of a line that is held in memory; the rest of a
// longer line is passed on as it comes. The runtimes cut lines at 16 KiB unless
// they are told otherwise.
const chunkBytes = 64 << 10

// line is one line of a log file, or a piece of one that is too long.
type line struct {
	stamp  []byte // as written
	stream []byte
	// partial says that the container's line goes on in the file's next line, or
	// that the file's line goes on in the next piece.
	partial bool
	content []byte
}

// parse takes a line of a log file apart. What is not one, such as what a
// power cut left, comes out as it is, without a time: it is better shown than
// hidden.
func parse(raw []byte) line {
	raw = bytes.TrimLeft(raw, "\x00") // of blocks that never reached the disk
	stamp, rest, ok := bytes.Cut(raw, []byte{' '})
	stream, rest, ok2 := bytes.Cut(rest, []byte{' '})
	tags, content, ok3 := bytes.Cut(rest, []byte{' '})
	if !ok3 {
		// A line without content may lack the last space.
		tags, content = rest, nil
	}
	tag, _, _ := bytes.Cut(tags, []byte{':'})
	known := string(stream) == Stdout || string(stream) == Stderr
	whole, part := string(tag) == "F", string(tag) == "P"
	if !ok || !ok2 || !known || (!whole && !part) || !looksLikeTime(stamp) {
		return line{content: raw}
	}
	return line{stamp: stamp, stream: stream, partial: part, content: content}
}

// looksLikeTime is a quick look: most readers never need the time itself.
func looksLikeTime(stamp []byte) bool {
	return len(stamp) >= len("2006-01-02T15:04:05Z") && stamp[4] == '-' && stamp[10] == 'T'
}

func (l *line) time() (time.Time, bool) {
	t, err := time.Parse(time.RFC3339Nano, string(l.stamp))
	return t, err == nil
}

// splitter cuts what is read from one segment into lines. The zero value is ready.
type splitter struct {
	held []byte // the beginning of a line that is not all there yet
	// inside says that a piece of a line that is too long was passed on, and of
	// which it is a piece.
	inside bool
	long   line
	buffer []byte // of copy
}

// feed cuts data into lines, which are valid during the call only.
func (s *splitter) feed(data []byte, each func(line) error) error {
	for len(data) > 0 {
		end := bytes.IndexByte(data, '\n')
		if end < 0 {
			s.held = append(s.held, data...)
			if len(s.held) < chunkBytes {
				return nil
			}
			return s.piece(each)
		}
		raw := data[:end]
		if len(s.held) > 0 {
			s.held = append(s.held, raw...)
			raw = s.held
		}
		data = data[end+1:]
		err := each(s.parse(raw))
		s.held, s.inside = s.held[:0], false
		if err != nil {
			return err
		}
	}
	return nil
}

// parse takes apart a line, or the last piece of one.
func (s *splitter) parse(raw []byte) line {
	if !s.inside {
		return parse(raw)
	}
	last := s.long
	last.content = raw
	return last
}

// piece passes on what is held of a line that is too long.
func (s *splitter) piece(each func(line) error) error {
	l := s.parse(s.held)
	if !s.inside {
		s.inside = true
		s.long = line{stamp: bytes.Clone(l.stamp), stream: bytes.Clone(l.stream), partial: l.partial}
	}
	l.partial = true
	err := each(l)
	s.held = s.held[:0]
	return err
}

// end passes on a last line that was cut off: nothing more will come.
func (s *splitter) end(each func(line) error) error {
	if len(s.held) == 0 {
		return nil
	}
	raw := s.held
	s.held = nil
	return each(s.parse(raw))
}
