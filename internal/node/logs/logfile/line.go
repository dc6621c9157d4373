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
	timestamp []byte // as written
	stream    []byte
	// partial means that the line continues in the next CRI record or chunk.
	partial bool
	content []byte
}

// parse decodes a CRI log line. A malformed one, as after a power failure, is returned verbatim without a timestamp.
func parse(raw []byte) line {
	raw = bytes.TrimLeft(raw, "\x00") // left by a power failure
	timestamp, rest, ok := bytes.Cut(raw, []byte{' '})
	stream, rest, ok2 := bytes.Cut(rest, []byte{' '})
	tags, content, ok3 := bytes.Cut(rest, []byte{' '})
	if !ok3 {
		// A line without content may lack the last space.
		tags, content = rest, nil
	}
	tag, _, _ := bytes.Cut(tags, []byte{':'})
	validStream := string(stream) == Stdout || string(stream) == Stderr
	full, partial := string(tag) == "F", string(tag) == "P"
	if !ok || !ok2 || !validStream || (!full && !partial) || !looksLikeTime(timestamp) {
		return line{content: raw}
	}
	return line{timestamp: timestamp, stream: stream, partial: partial, content: content}
}

// looksLikeTime avoids parsing the timestamp, which most readers do not need.
func looksLikeTime(timestamp []byte) bool {
	return len(timestamp) >= len("2006-01-02T15:04:05Z") && timestamp[4] == '-' && timestamp[10] == 'T'
}

func (l *line) time() (time.Time, bool) {
	t, err := time.Parse(time.RFC3339Nano, string(l.timestamp))
	return t, err == nil
}

// splitter splits a segment into lines. The zero value is ready for use.
type splitter struct {
	pending []byte // an incomplete line
	// midLine means that part of an oversized line was emitted; header holds its header.
	midLine bool
	header  line
	buffer  []byte
}

// feed passes each complete line to a callback, which must not retain it.
func (s *splitter) feed(data []byte, emit func(line) error) error {
	for len(data) > 0 {
		end := bytes.IndexByte(data, '\n')
		if end < 0 {
			s.pending = append(s.pending, data...)
			if len(s.pending) < chunkBytes {
				return nil
			}
			return s.emitChunk(emit)
		}
		raw := data[:end]
		if len(s.pending) > 0 {
			s.pending = append(s.pending, raw...)
			raw = s.pending
		}
		data = data[end+1:]
		err := emit(s.parse(raw))
		s.pending, s.midLine = s.pending[:0], false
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
	last := s.header
	last.content = raw
	return last
}

// emitChunk emits the buffered chunk of an oversized line.
func (s *splitter) emitChunk(emit func(line) error) error {
	l := s.parse(s.pending)
	if !s.midLine {
		s.midLine = true
		s.header = line{timestamp: bytes.Clone(l.timestamp), stream: bytes.Clone(l.stream), partial: l.partial}
	}
	l.partial = true
	err := emit(l)
	s.pending = s.pending[:0]
	return err
}

// flush emits an unterminated final line.
func (s *splitter) flush(emit func(line) error) error {
	if len(s.pending) == 0 {
		return nil
	}
	raw := s.pending
	s.pending = nil
	return emit(s.parse(raw))
}
