package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/node/logs/logfile"
	"nodelet.dev/nodelet/internal/pod"
)

// How logs are written and looked at. A file takes some 60 lines.
const (
	logWritten  = 9 * time.Second
	logLookedAt = 20 * time.Second
	logMaxBytes = 2000
)

// logs are the log files of all containers, real ones, since the rotator works on
// files: the runtime that writes them is the model. It draws from a source of its
// own, so that histories with logs and without are the same in everything else.
type logs struct {
	w     *world
	rng   *rand.Rand
	dir   string
	files int // that the policy keeps
	books map[*container]*book
	kept  []*book // in the order of creation
}

// book is the log of one instance.
type book struct {
	c    *container
	path string
	// file is what the runtime writes to, whatever its name is now.
	file *os.File
	next int
	// old is the file before, while the runtime has lines for it in its buffers.
	old  *os.File
	late string
	// turns is how often the runtime was asked to open it anew.
	turns int
}

// killed ends a rotation where it stands, as the end of the agent's process does.
// The agent of the model goes on: what else its death does has its own blows.
type killed struct{}

// startLogs gives one history in five its logs.
func (w *world) startLogs(seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0x1065)) //nolint:gosec // a history has to be repeatable
	if rng.IntN(5) != 0 {
		return
	}
	dir, err := os.MkdirTemp("", "sim-logs-")
	if err != nil {
		panic(err)
	}
	w.logs = &logs{w: w, rng: rng, dir: dir, files: 2 + rng.IntN(4), books: map[*container]*book{}}
	w.logs.every(logWritten, w.logs.writeAll)
	w.logs.every(logLookedAt, w.logs.lookAtAll)
}

// close gives back what is outside the model.
func (l *logs) close() error {
	for _, b := range l.kept {
		b.shut()
	}
	return os.RemoveAll(l.dir)
}

func (l *logs) every(period time.Duration, do func()) {
	l.w.after(period, func() {
		do()
		l.every(period, do)
	})
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// begins opens the log of an instance that starts. Its directory is its own: who
// numbers instances after a lost state is not part of the model.
func (l *logs) begins(c *container) {
	if l == nil {
		return
	}
	b := &book{c: c, path: logfile.Path(filepath.Join(l.dir, c.ID), c.Attempt)}
	must(os.Mkdir(filepath.Dir(b.path), 0o750))
	b.reopen()
	l.books[c] = b
	l.kept = append(l.kept, b)
	b.write(l.rng.IntN(10))
}

// ends closes the log of an instance that ended; it can be read until the
// instance is removed.
func (l *logs) ends(c *container) {
	if l == nil || l.books[c] == nil {
		return
	}
	b := l.books[c]
	b.write(l.rng.IntN(10))
	b.shut()
	l.check(b)
}

func (b *book) shut() {
	b.flush()
	if b.file != nil {
		must(b.file.Close())
		b.file = nil
	}
}

// reopen is what the runtime does when it is told to: from now on it writes to
// what has the name, which it makes if it is not there.
func (b *book) reopen() {
	if b.file != nil {
		must(b.file.Close())
	}
	f, err := os.OpenFile(b.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	must(err)
	b.file = f
}

// buffer keeps lines that the runtime has for the file that it is about to leave,
// and empties its buffers some time after it has opened the next one, as containerd
// does.
func (l *logs) buffer(b *book) {
	if b.old != nil {
		return
	}
	b.late, b.old, b.file = b.lines(1+l.rng.IntN(9)), b.file, nil
	b.reopen()
	l.w.after(time.Duration(1+l.rng.IntN(2000))*time.Millisecond, func() {
		if b.old != nil {
			b.flush()
			l.check(b)
		}
	})
}

func (b *book) flush() {
	if b.old == nil {
		return
	}
	_, err := b.old.WriteString(b.late)
	must(err)
	must(b.old.Close())
	b.old = nil
}

func (b *book) write(lines int) {
	_, err := b.file.WriteString(b.lines(lines))
	must(err)
}

func (b *book) lines(lines int) string {
	var text strings.Builder
	for range lines {
		fmt.Fprintf(&text, "2031-05-04T03:02:01Z stdout F %d\n", b.next)
		b.next++
	}
	return text.String()
}

func (l *logs) writeAll() {
	for _, b := range l.kept {
		if b.file != nil && b.c.alive {
			b.write(l.rng.IntN(30))
		}
	}
}

// lookAtAll is the agent's round over the logs of what runs.
func (l *logs) lookAtAll() {
	for _, b := range l.kept {
		if l.w.agent == nil || !b.c.alive || b.c.State != pod.StateRunning {
			continue
		}
		l.rotate(b)
		l.check(b)
	}
}

// rotate is one look of the agent at a log, which may be its last.
func (l *logs) rotate(b *book) {
	defer func() {
		switch r := recover(); r.(type) {
		case nil:
		case killed:
			l.w.logf("the rotation of the log of %s is cut off", b.c.ID)
		default:
			panic(r)
		}
	}()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r := logfile.Rotator{
		Policy: logfile.Policy{MaxBytes: logMaxBytes, MaxFiles: l.files}, Now: l.w.wall(),
		Reopen: func(context.Context) error { return l.asked(b, cancel) },
	}
	acted, err := r.Check(ctx, b.path)
	if err == nil {
		err = r.Tidy(ctx, b.path)
	}
	if acted || err != nil {
		l.w.logf("the log of %s is rotated: %s", b.c.ID, strings.ReplaceAll(fmt.Sprint(err), l.dir, "")) // the directory is random
	}
}

// asked is the request to open a log anew. Lines come before it and after it.
func (l *logs) asked(b *book, cancel func()) error {
	b.turns++
	b.write(l.rng.IntN(5))
	defer func() { b.write(l.rng.IntN(5)) }()
	unavailable := pod.Errorf(pod.ClassUnavailable, "", "cannot reopen the log of %s", b.c.ID)
	if l.w.machine.down {
		return unavailable
	}
	if !l.w.chaos.on {
		b.reopen()
		return nil
	}
	switch l.rng.IntN(12) {
	case 0:
		return unavailable
	case 1: // the effect, and an error
		b.reopen()
		return unavailable
	case 2: // an error, and the effect later
		l.w.after(time.Duration(1+l.rng.IntN(60))*time.Second, func() {
			if b.c.alive && b.file != nil {
				l.w.logf("the log of %s is opened anew, late", b.c.ID)
				b.reopen()
				l.check(b)
			}
		})
		return unavailable
	case 3:
		panic(killed{})
	case 4:
		b.reopen()
		panic(killed{})
	case 5: // the agent is told to end, and what comes next is cut off
		cancel()
	case 6, 7, 8:
		l.buffer(b)
		return nil
	}
	b.reopen()
	return nil
}

// check reads a log as it is now: no number twice, none missing, but for the
// oldest that the policy gives up (INV-27).
func (l *logs) check(b *book) {
	if b.old != nil {
		return // until the runtime's buffers are empty
	}
	var text strings.Builder
	out := logfile.NewOutput(&text, nil, logfile.Options{LimitBytes: -1})
	if err := logfile.Read(out, b.path, -1); err != nil {
		l.w.violate("INV-27", "the log of %s cannot be read: %v", b.c.ID, err)
	}
	numbers := strings.Fields(text.String())
	first := b.next - len(numbers)
	for i, n := range numbers {
		if n != strconv.Itoa(first+i) {
			l.w.violate("INV-27", "of %d lines the log of %s has %d, with %s in place of %d", b.next, b.c.ID, len(numbers), n, first+i)
		}
	}
	if first != 0 && b.turns < l.files {
		l.w.violate("INV-27", "the log of %s begins at %d, and was rotated %d times at most", b.c.ID, first, b.turns)
	}
}

// settled checks that after the last fault every log is where it should be.
func (l *logs) settled() {
	if l == nil {
		return
	}
	for _, b := range l.kept {
		info, err := os.Stat(b.path)
		switch {
		case !b.c.alive, b.c.State != pod.StateRunning:
		case err != nil:
			l.w.violate("logs", "the log of %s was not brought back: %v", b.c.ID, err)
		case info.Size() > 3*logMaxBytes:
			l.w.violate("logs", "the log of %s has %d bytes", b.c.ID, info.Size())
		}
	}
}

// removed takes the log of an instance away with it.
func (l *logs) removed(c *container) {
	if l == nil || l.books[c] == nil {
		return
	}
	b := l.books[c]
	b.shut()
	must(os.RemoveAll(filepath.Dir(b.path)))
	delete(l.books, c)
	l.kept = slices.DeleteFunc(slices.Clone(l.kept), func(other *book) bool { return other == b })
}
