package fakecri

import (
	"bytes"
	"fmt"
	"strings"
	"sync"

	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
)

// terminal emulates a TTY with echo, line buffering and a window size.
type terminal struct {
	echo func(text string)

	mu   sync.Mutex // guards the fields below
	size remotecommand.TerminalSize
	line []byte // the incomplete line
}

// resize applies resize events until the channel is closed.
func (t *terminal) resize(sizes <-chan remotecommand.TerminalSize) {
	for size := range sizes {
		t.mu.Lock()
		t.size = size
		t.mu.Unlock()
	}
}

func (t *terminal) rowsAndColumns() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return fmt.Sprintf("%d %d\n", t.size.Height, t.size.Width)
}

// endOfInput is what Ctrl-D sends.
const endOfInput = 0x04

// handleKeys echoes and buffers keystrokes. It returns the completed lines, and whether Ctrl-D was pressed.
func (t *terminal) handleKeys(keys []byte) (lines []byte, eof bool) {
	keys = bytes.ReplaceAll(keys, []byte{'\r'}, []byte{'\n'})
	if keys, _, eof = bytes.Cut(keys, []byte{endOfInput}); len(keys) > 0 {
		t.echo(string(keys))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.line = append(t.line, keys...)
	end := bytes.LastIndexByte(t.line, '\n') + 1
	if eof {
		end = len(t.line)
	}
	lines, t.line = t.line[:end:end], t.line[end:]
	return lines, eof
}

// toCRLF translates LF to CRLF, as a TTY does on output.
func toCRLF(text string) string { return strings.ReplaceAll(text, "\n", "\r\n") }
