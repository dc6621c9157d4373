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

// Write and rotation settings. A file holds about 60 lines.
const (
	logWritePeriod  = 9 * time.Second
	logRotatePeriod = 20 * time.Second
	logMaxBytes     = 2000
)

// logs models how the runtime writes container logs. The files are real, because the production rotator works on them.
// It has its own random source, so that it does not affect the rest of the simulation.
type logs struct {
	w           *simulation
	rng         *rand.Rand
	dir         string
	maxFiles    int // the policy's MaxFiles
	byContainer map[*container]*containerLog
	all         []*containerLog // in the order of creation
}

// containerLog is the log of one container instance.
type containerLog struct {
	c    *container
	path string
	// file is the runtime's open file, which may have been renamed.
	file *os.File
	next int
	// old is the previous file, while the runtime still buffers lines for it.
	old      *os.File
	buffered string
	// reopens counts the reopen requests.
	reopens int
}

// killed aborts a rotation as if the agent had died. The simulated agent keeps running, because other faults cover the
// remaining effects of a crash.
type killed struct{}

// startLogs enables logs in one of five simulation runs.
func (w *simulation) startLogs(seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0x1065))
	if rng.IntN(5) != 0 {
		return
	}
	dir, err := os.MkdirTemp("", "sim-logs-")
	if err != nil {
		panic(err)
	}
	w.logs = &logs{w: w, rng: rng, dir: dir, maxFiles: 2 + rng.IntN(4), byContainer: map[*container]*containerLog{}}
	w.logs.every(logWritePeriod, w.logs.writeAll)
	w.logs.every(logRotatePeriod, w.logs.rotateAll)
}

// close closes and removes the log files.
func (l *logs) close() error {
	for _, b := range l.all {
		b.close()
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

// onStart opens the log of a started container. Each instance gets its own directory, because attempt numbering after a
// state loss is not modeled.
func (l *logs) onStart(c *container) {
	if l == nil {
		return
	}
	b := &containerLog{c: c, path: logfile.Path(filepath.Join(l.dir, c.ID), c.Attempt)}
	must(os.Mkdir(filepath.Dir(b.path), 0o750))
	b.reopen()
	l.byContainer[c] = b
	l.all = append(l.all, b)
	b.write(l.rng.IntN(10))
}

// onExit closes the log of an exited container. It stays readable until the container is removed.
func (l *logs) onExit(c *container) {
	if l == nil || l.byContainer[c] == nil {
		return
	}
	b := l.byContainer[c]
	b.write(l.rng.IntN(10))
	b.close()
	l.check(b)
}

func (b *containerLog) close() {
	b.flush()
	if b.file != nil {
		must(b.file.Close())
		b.file = nil
	}
}

// reopen models ReopenContainerLog: it opens the log path, and creates the file if needed.
func (b *containerLog) reopen() {
	if b.file != nil {
		must(b.file.Close())
	}
	f, err := os.OpenFile(b.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	must(err)
	b.file = f
}

// buffer reopens the log, but flushes some lines to the previous file later, as containerd does.
func (l *logs) buffer(b *containerLog) {
	if b.old != nil {
		return
	}
	b.buffered, b.old, b.file = b.lines(1+l.rng.IntN(9)), b.file, nil
	b.reopen()
	l.w.after(time.Duration(1+l.rng.IntN(2000))*time.Millisecond, func() {
		if b.old != nil {
			b.flush()
			l.check(b)
		}
	})
}

func (b *containerLog) flush() {
	if b.old == nil {
		return
	}
	_, err := b.old.WriteString(b.buffered)
	must(err)
	must(b.old.Close())
	b.old = nil
}

func (b *containerLog) write(lines int) {
	_, err := b.file.WriteString(b.lines(lines))
	must(err)
}

func (b *containerLog) lines(lines int) string {
	var text strings.Builder
	for range lines {
		fmt.Fprintf(&text, "2031-05-04T03:02:01Z stdout F %d\n", b.next)
		b.next++
	}
	return text.String()
}

func (l *logs) writeAll() {
	for _, b := range l.all {
		if b.file != nil && b.c.alive {
			b.write(l.rng.IntN(30))
		}
	}
}

// rotateAll runs the rotator on the logs of all running containers.
func (l *logs) rotateAll() {
	for _, b := range l.all {
		if l.w.agent == nil || !b.c.alive || b.c.State != pod.StateRunning {
			continue
		}
		l.rotate(b)
		l.check(b)
	}
}

// rotate runs the rotator once on a log. A simulated crash may interrupt it.
func (l *logs) rotate(b *containerLog) {
	defer func() {
		switch r := recover(); r.(type) {
		case nil:
		case killed:
			l.w.logf("log rotation of %s is interrupted", b.c.ID)
		default:
			panic(r)
		}
	}()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r := logfile.Rotator{
		Policy: logfile.Policy{MaxBytes: logMaxBytes, MaxFiles: l.maxFiles}, Now: l.w.wall(),
		Reopen: func(context.Context) error { return l.handleReopen(b, cancel) },
	}
	acted, err := r.Check(ctx, b.path)
	if err == nil {
		err = r.CleanUp(ctx, b.path)
	}
	if acted || err != nil {
		l.w.logf("the log of %s is rotated: %s", b.c.ID, strings.ReplaceAll(fmt.Sprint(err), l.dir, "")) // the directory is random
	}
}

// handleReopen handles a reopen request, with random faults. The container writes lines before and after it.
func (l *logs) handleReopen(b *containerLog, cancel func()) error {
	b.reopens++
	b.write(l.rng.IntN(5))
	defer func() { b.write(l.rng.IntN(5)) }()
	unavailable := pod.Errorf(pod.ClassUnavailable, "", "cannot reopen the log of %s", b.c.ID)
	if l.w.node.down {
		return unavailable
	}
	if !l.w.chaos.on {
		b.reopen()
		return nil
	}
	switch l.rng.IntN(12) {
	case 0:
		return unavailable
	case 1: // takes effect, but returns an error
		b.reopen()
		return unavailable
	case 2: // returns an error, and takes effect later
		l.w.after(time.Duration(1+l.rng.IntN(60))*time.Second, func() {
			if b.c.alive && b.file != nil {
				l.w.logf("the log of %s is reopened late", b.c.ID)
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
	case 5: // the agent shuts down, which cancels the rest of the rotation
		cancel()
	case 6, 7, 8:
		l.buffer(b)
		return nil
	}
	b.reopen()
	return nil
}

// check verifies that no log line is duplicated or missing, except for the oldest ones that the policy discards
// (INV-27).
func (l *logs) check(b *containerLog) {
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
			l.w.violate("INV-27", "after %d written lines, the log of %s has %d, with line %s in place of %d", b.next, b.c.ID, len(numbers), n, first+i)
		}
	}
	if first != 0 && b.reopens < l.maxFiles {
		l.w.violate("INV-27", "the log of %s begins at %d, and was rotated %d times at most", b.c.ID, first, b.reopens)
	}
}

// checkConverged checks that, after the last fault, every running container has a log of bounded size.
func (l *logs) checkConverged() {
	if l == nil {
		return
	}
	for _, b := range l.all {
		info, err := os.Stat(b.path)
		switch {
		case !b.c.alive, b.c.State != pod.StateRunning:
		case err != nil:
			l.w.violate("logs", "the log of %s was not recreated: %v", b.c.ID, err)
		case info.Size() > 3*logMaxBytes:
			l.w.violate("logs", "the log of %s has %d bytes", b.c.ID, info.Size())
		}
	}
}

// removed deletes the log of a removed container.
func (l *logs) removed(c *container) {
	if l == nil || l.byContainer[c] == nil {
		return
	}
	b := l.byContainer[c]
	b.close()
	must(os.RemoveAll(filepath.Dir(b.path)))
	delete(l.byContainer, c)
	l.all = slices.DeleteFunc(slices.Clone(l.all), func(other *containerLog) bool { return other == b })
}
