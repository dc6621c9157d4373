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

// chunkBytes limits the buffering of a line; longer ones are streamed in chunks. Runtimes split lines at 16 KiB by
// default.
const chunkBytes = 64 << 10

// line is one line of a log file, or a piece of one that is too long.
type line struct {
	stamp  []byte // as written
	stream []byte
	// partial means that the line continues in the next CRI record or chunk.
	partial bool
	content []byte
}

// parse decodes a CRI log line. A malformed one, as after a power failure, is returned verbatim without a timestamp.
func parse(raw []byte) line {
	raw = bytes.TrimLeft(raw, "\x00") // left by a power failure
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

// looksLikeTime avoids parsing the timestamp, which most readers do not need.
func looksLikeTime(stamp []byte) bool {
	return len(stamp) >= len("2006-01-02T15:04:05Z") && stamp[4] == '-' && stamp[10] == 'T'
}

func (l *line) time() (time.Time, bool) {
	t, err := time.Parse(time.RFC3339Nano, string(l.stamp))
	return t, err == nil
}

// splitter splits a segment into lines. The zero value is ready for use.
type splitter struct {
	held []byte // an incomplete line
	// midLine means that part of an oversized line was emitted; long holds its header.
	midLine bool
	long    line
	buffer  []byte
}

// feed passes each complete line to a callback, which must not retain it.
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
		s.held, s.midLine = s.held[:0], false
		if err != nil {
			return err
		}
	}
	return nil
}

// parse decodes a line or its final chunk.
func (s *splitter) parse(raw []byte) line {
	if !s.midLine {
		return parse(raw)
	}
	last := s.long
	last.content = raw
	return last
}

// piece emits the buffered chunk of an oversized line.
func (s *splitter) piece(each func(line) error) error {
	l := s.parse(s.held)
	if !s.midLine {
		s.midLine = true
		s.long = line{stamp: bytes.Clone(l.stamp), stream: bytes.Clone(l.stream), partial: l.partial}
	}
	l.partial = true
	err := each(l)
	s.held = s.held[:0]
	return err
}

// end emits an unterminated final line.
func (s *splitter) end(each func(line) error) error {
	if len(s.held) == 0 {
		return nil
	}
	raw := s.held
	s.held = nil
	return each(s.parse(raw))
}
