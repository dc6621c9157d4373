package deploy

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// adviceForData is for input and binary output, which a log cannot carry.
const adviceForData = "run sleep 3600 as the command, and use nodelet exec -i job/NAME"

// hasPendingInput reports whether r is a file or a pipe with data that nobody has read.
func hasPendingInput(r io.Reader) bool {
	file, isFile := r.(*os.File)
	if !isFile {
		return false
	}
	pending, err := unix.IoctlGetInt(int(file.Fd()), unix.TIOCINQ)
	return err == nil && pending > 0
}

// logPosition identifies the beginning of a log by its length and its checksum.
type logPosition struct {
	bytes    int
	checksum uint32
}

func (p *logPosition) advance(text []byte) {
	p.bytes, p.checksum = p.bytes+len(text), crc32.Update(p.checksum, crc32.IEEETable, text)
}

// commandLog prints each byte of a log once, even if the log is read again after a lost connection.
type commandLog struct {
	out           io.Writer
	read, printed logPosition
	isBinary      bool
}

func (l *commandLog) Write(text []byte) (int, error) {
	known := min(len(text), l.printed.bytes-l.read.bytes)
	l.read.advance(text[:known])
	if known == len(text) {
		return known, nil
	}
	if err := l.checkComplete(); err != nil {
		return known, err
	}
	l.isBinary = l.isBinary || bytes.IndexByte(text, 0) >= 0
	n, err := l.out.Write(text[known:])
	l.read.advance(text[known : known+n])
	l.printed = l.read
	return known + n, err
}

// checkComplete returns an error unless the latest reading has included everything that was printed.
func (l *commandLog) checkComplete() error {
	if l.read != l.printed {
		return errors.New("the beginning of the log was rotated away")
	}
	return nil
}
