package fakecri

import (
	"bytes"
	"io"
	"strings"
	"sync"
)

// input is a program's stdin. It is unbuffered, so writers block until the program reads.
type input struct {
	chunks chan []byte
	closed chan struct{}
	once   sync.Once

	rest []byte // unread part of the last chunk; used only by the program's goroutine
}

func newInput() *input { return &input{chunks: make(chan []byte), closed: make(chan struct{})} }

// noInput returns an input that is at EOF, like /dev/null.
func noInput() *input {
	i := newInput()
	i.close()
	return i
}

func (i *input) close() { i.once.Do(func() { close(i.closed) }) }

// feed copies a client's stream to the input until either is closed or the program exits.
func (i *input) feed(from io.Reader, pty *terminal, done <-chan struct{}) {
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		chunk := bytes.Clone(buffer[:n])
		if pty != nil {
			var eof bool
			if chunk, eof = pty.handleKeys(chunk); eof {
				defer i.close()
				err = io.EOF
			}
		}
		if len(chunk) > 0 {
			select {
			case i.chunks <- chunk:
			case <-i.closed:
				return
			case <-done:
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// read blocks for the next chunk of stdin. It returns nil at EOF or when interrupted.
func (sh *shell) read() []byte {
	if rest := sh.stdin.rest; len(rest) > 0 {
		sh.stdin.rest = nil
		return rest
	}
	for {
		select {
		case chunk := <-sh.stdin.chunks:
			return chunk
		case <-sh.stdin.closed:
			return nil
		case <-sh.killed:
			sh.exit(killedCode)
			return nil
		case <-sh.sigterm:
			if _, interrupted := sh.handleTERM(true); interrupted || sh.exiting {
				return nil
			}
		}
	}
}

// line reads a line from stdin and reports whether it ended with a newline.
func (sh *shell) line() (text string, complete bool) {
	var line []byte
	for {
		chunk := sh.read()
		head, rest, complete := bytes.Cut(chunk, []byte{'\n'})
		line = append(line, head...)
		if complete {
			sh.stdin.rest = rest
		}
		if complete || len(chunk) == 0 {
			return string(line), complete
		}
	}
}

// readBuiltin implements the read builtin.
func (sh *shell) readBuiltin(args []string) int {
	text, complete := sh.line()
	for _, name := range args {
		sh.vars[name] = strings.TrimSpace(text)
	}
	if !complete {
		return 1
	}
	return 0
}

// runInput executes stdin as a script, line by line.
func (sh *shell) runInput() (code int) {
	for {
		text, complete := sh.line()
		if sh.exiting {
			return sh.code
		}
		steps, err := parseScript(text)
		if err != nil {
			sh.stderr("sh: " + err.Error() + "\n")
			code = 2
		} else if len(steps) > 0 {
			code = sh.runSteps(steps)
		}
		if !complete || sh.exiting {
			return code
		}
	}
}

// copyInput implements cat without arguments.
func (sh *shell) copyInput() int {
	for {
		chunk := sh.read()
		if len(chunk) == 0 {
			return sh.code
		}
		sh.stdout(string(chunk))
	}
}
