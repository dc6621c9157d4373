// Package readlimit reads untrusted files and streams with a size limit.
package readlimit

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host/printable"
)

// System is the limit for kernel and configuration files.
const System = 16 << 20

// TooLargeError reports input that exceeds the limit.
type TooLargeError struct{ Limit int }

// Error implements error.
func (e *TooLargeError) Error() string { return "it is larger than " + printable.Bytes(e.Limit) }

// All reads a stream to EOF. If the stream exceeds limit, it returns the first limit bytes and a TooLargeError.
func All(r io.Reader, limit int) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if len(data) > limit {
		return data[:limit], &TooLargeError{limit}
	}
	return data, err
}

// File is All for a regular file. Other file types are rejected, because reading them can block.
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

// CommandLineBytes limits CommandLine, because a process can make its command line as large as its address space. The library
// procfs reads up to 1 MiB, which is too much for a scan of every process.
const CommandLineBytes = 4096

// CommandLine returns the NUL-terminated arguments of a process, truncated to CommandLineBytes, or "" if the process
// does not exist. proc is the mount point of procfs.
func CommandLine(proc string, pid int) string {
	text, _ := File(filepath.Join(proc, strconv.Itoa(pid), "cmdline"), CommandLineBytes) // a truncated result is fine
	return string(text)
}

// Text returns the content of a system file without the white space around it, or "" if it cannot be read.
func Text(name string) string {
	data, err := File(name, System)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(data))
}
