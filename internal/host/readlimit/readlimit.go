// Package readlimit reads files and streams that others write: containers, users, other
// processes. It never holds more of them than the caller can use, however long they are.
package readlimit

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// System is the limit for files of the system that have no business to be larger: those of
// the kernel, and configuration.
const System = 16 << 20

// TooLargeError says that there was more than the caller asked for.
type TooLargeError struct{ Limit int }

// Error implements error.
func (e *TooLargeError) Error() string { return fmt.Sprintf("it is larger than %d bytes", e.Limit) }

// All reads to the end of a stream. When that has more bytes than limit, it returns the
// first ones and a TooLargeError.
func All(r io.Reader, limit int) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if len(data) > limit {
		return data[:limit], &TooLargeError{limit}
	}
	return data, err
}

// File is All for a file. It has to be a regular one: others may keep the reader waiting.
func File(name string, limit int) ([]byte, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it was only read
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = errors.New("it is not a regular file")
	}
	var data []byte
	if err == nil {
		data, err = All(f, limit)
	}
	if err != nil {
		return data, &os.PathError{Op: "read", Path: name, Err: err}
	}
	return data, nil
}

// Cause returns an error of a file without the operation and the path, for messages that name both.
func Cause(err error) error {
	if e, ok := errors.AsType[*os.PathError](err); ok {
		return e.Err
	}
	return err
}

// CommandLineBytes is how much is read of a command line. A process can make its own as
// long as its memory, and it costs that much of the reader's.
const CommandLineBytes = 4096

// CommandLine returns the arguments of a process, each with a zero byte behind it, and cut
// at CommandLineBytes; empty when there is no such process. proc is where /proc is.
func CommandLine(proc string, pid int) string {
	text, _ := File(filepath.Join(proc, strconv.Itoa(pid), "cmdline"), CommandLineBytes) // too large is as good
	return string(text)
}
