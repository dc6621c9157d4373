package stream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// CRI serves attach, and exec where the agent cannot run the command itself. containerd then ends the input as soon as the process closes
// either output, and the process reads a normal end of input. The client can only guess at that loss, and misses it for a small input.

// ErrInputCutOff means that a process has closed an output, or has exited, while its input was still arriving.
var ErrInputCutOff = errors.New("the command exited or redirected its output before its input ended, so it may have missed some; " +
	"use a command that keeps its outputs open, such as tee FILE")

// pipeBytes is how much input the runtime can always write to a process that does not read.
const pipeBytes = 64 << 10

// trackedInput records how much of an input was read, and whether it has ended while the process could still read it.
type trackedInput struct {
	r   io.Reader
	err error // the error that has ended r
	// outputClosed is set when the process closes its first output.
	outputClosed *atomic.Bool
	fail         context.CancelCauseFunc

	bytes   atomic.Int64
	isWhole atomic.Bool
}

// start returns the reader of the input. It first reads what is available, so that a small complete input counts as whole however
// soon the process exits.
func (t *trackedInput) start() io.Reader {
	if !t.isReady() {
		return t
	}
	head := make([]byte, pipeBytes)
	n, _ := t.Read(head) // the next Read returns the error again
	return io.MultiReader(bytes.NewReader(head[:n]), t)
}

// Read implements io.Reader. It continues while that does not block, so that it finds the end of the input before the last bytes are
// sent. A process may exit on those bytes, as tar does.
func (t *trackedInput) Read(p []byte) (n int, err error) {
	for t.err == nil && n < len(p) && (n == 0 || t.isReady()) {
		var count int
		count, t.err = t.r.Read(p[n:])
		n += count
		t.bytes.Add(int64(count))
		t.isWhole.Store(errors.Is(t.err, io.EOF) && !t.outputClosed.Load())
	}
	// client-go would pass an error on as a normal end of input. The input of nohup is not open for reading, and counts as empty.
	if t.err != nil && !errors.Is(t.err, io.EOF) && !errors.Is(t.err, unix.EBADF) && TerminalOf(t.r) == nil {
		t.fail(fmt.Errorf("cannot read the input: %w", t.err))
	}
	return n, t.err
}

// isReady reports whether a read is known not to block. A terminal is never read ahead.
func (t *trackedInput) isReady() bool {
	f, isFile := t.r.(*os.File)
	if !isFile || TerminalOf(f) != nil {
		return false
	}
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}, 0)
		if !errors.Is(err, unix.EINTR) {
			return n > 0
		}
	}
}

// wasCutOff reports whether the process may have got only a part of the input. A terminal's input has no end, and a pipe that has
// sent nothing, such as that of ssh, is usually not meant for the process.
func (t *trackedInput) wasCutOff() bool {
	return t.bytes.Load() > 0 && !t.isWhole.Load() && TerminalOf(t.r) == nil
}

func (t *trackedInput) exceedsPipeBuffer() bool { return t.bytes.Load() > pipeBytes }
