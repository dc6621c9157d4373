package logfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
)

// tailBlock is the block size for reading backwards.
const tailBlock = 64 << 10

// headBytes is enough for a line's timestamp, stream and tag.
const headBytes = 96

// endsLine reports whether a record ends a line of the requested stream. The newest record counts even if it is partial.
func endsLine(head []byte, stream string, newest bool) bool {
	head, _, _ = bytes.Cut(head, []byte("\n"))
	l := parse(head)
	return (newest || !l.partial) && (stream == "" || string(l.stream) == stream)
}

// tailOffset scans an uncompressed segment backward for the offset of its last n lines. found is less than n if it has
// fewer. newest means that no line follows the segment.
func tailOffset(f io.ReaderAt, size, n int64, stream string, newest bool) (offset, found int64, err error) {
	if n <= 0 {
		return endOfLines(f, size)
	}
	block := make([]byte, tailBlock)
	var after []byte // the start of the following block
	end := int64(-1) // end of the current line
	for at := size; at > 0; {
		length := min(at, tailBlock)
		at -= length
		b := block[:length]
		if _, err := f.ReadAt(b, at); err != nil && !errors.Is(err, io.EOF) {
			return 0, 0, fmt.Errorf("cannot read a log backwards: %w", err)
		}
		for i := len(b) - 1; i >= -1; i-- {
			if i >= 0 && b[i] != '\n' || (i < 0 && at > 0) {
				continue
			}
			start := at + int64(i) + 1
			if end >= 0 && endsLine(joinHead(b[i+1:], after), stream, newest && found == 0) {
				if found == n {
					return end, found, nil
				}
				found++
			}
			if i >= 0 {
				end = start
			}
		}
		after = bytes.Clone(joinHead(b, after))
	}
	return 0, found, nil
}

// joinHead returns the beginning of a block and what follows it.
func joinHead(b, after []byte) []byte {
	if len(b) >= headBytes {
		return b[:headBytes]
	}
	out := append(bytes.Clone(b), after...)
	return out[:min(len(out), headBytes)]
}

// endOfLines returns the offset after the last complete line.
func endOfLines(f io.ReaderAt, size int64) (offset, found int64, err error) {
	block := make([]byte, tailBlock)
	for at := size; at > 0; {
		length := min(at, tailBlock)
		at -= length
		if _, err := f.ReadAt(block[:length], at); err != nil && !errors.Is(err, io.EOF) {
			return 0, 0, fmt.Errorf("cannot read a log backwards: %w", err)
		}
		if i := bytes.LastIndexByte(block[:length], '\n'); i >= 0 {
			return at + int64(i) + 1, 0, nil
		}
	}
	return 0, 0, nil
}

// countLines counts the lines of a compressed segment, which cannot be read backwards. A partial last line counts only
// in the newest segment.
func countLines(r io.Reader, stream string, newest bool) (lines int64, err error) {
	var s splitter
	unfinished := false
	count := func(l line) error {
		if stream == "" || string(l.stream) == stream {
			if unfinished = l.partial; !unfinished {
				lines++
			}
		}
		return nil
	}
	if err := errors.Join(s.copy(r, count), s.flush(count)); err != nil {
		return 0, err
	}
	if unfinished && newest {
		lines++
	}
	return lines, nil
}

// copy feeds the splitter until EOF.
func (s *splitter) copy(r io.Reader, emit func(line) error) error {
	if s.buffer == nil {
		s.buffer = make([]byte, tailBlock)
	}
	for {
		n, err := r.Read(s.buffer)
		if err := s.feed(s.buffer[:n], emit); err != nil {
			return err
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("cannot read a log: %w", err)
		}
	}
}

// sameFile reports whether a path still refers to an open file.
func sameFile(path string, open os.FileInfo) bool {
	info, err := lstat(path)
	return err == nil && os.SameFile(info, open)
}
