package pullprogress

import (
	"fmt"
	"math"
	"time"
)

// What is told, and how often. The time between two steps doubles, so that a pull
// of hours says no more than one of minutes needs; both bounds keep a pull from
// filling the log of events.
const (
	FirstStep  = 30 * time.Second
	StallAfter = time.Minute
	maxSteps   = 8
	maxStalls  = 4
)

// Sample is what one look at a pull sees.
type Sample struct {
	// DoneBytes of TotalBytes are on the machine, as they come from the registry.
	// TotalBytes is zero while it is not known.
	DoneBytes, TotalBytes int64
	// Receiving says that something of it has begun to arrive and has not arrived.
	Receiving bool
}

// complete reports whether everything is here, and only the unpacking is left.
func (s Sample) complete() bool { return s.TotalBytes > 0 && s.DoneBytes >= s.TotalBytes }

// expects reports whether something should arrive. When nothing has begun to, and
// it is known what the image is, the runtime unpacks what is there.
func (s Sample) expects() bool { return s.TotalBytes == 0 || (s.Receiving && !s.complete()) }

// text is how far the pull is, such as "412 of 980 MiB (42%)".
func (s Sample) text() string {
	done, total := amounts(s.DoneBytes, s.TotalBytes)
	return fmt.Sprintf("%s of %s (%d%%)", done, total, s.percent())
}

func (s Sample) percent() int64 {
	if s.TotalBytes == 0 {
		return 0
	}
	return int64(float64(s.DoneBytes) / float64(s.TotalBytes) * 100)
}

// Kind is what a notice is about.
type Kind int

// The kinds of notices.
const (
	Progress Kind = iota
	Stalled
)

// Notice is something to tell of a pull.
type Notice struct {
	Kind Kind
	Text string // what to say after the name of the image
}

// Course is what one pull has come to. Its zero value is no pull: see Begin.
type Course struct {
	// Seen is the newest sample; what is done never falls, though a pull that
	// begins anew loses what it had.
	Seen Sample

	raw     Sample
	moved   time.Time // when something arrived last
	step    time.Time // when to tell of the progress next
	gap     time.Duration
	told    time.Time // when that was done last, and how far it was then
	toldAt  int64
	steps   int
	stalls  int
	stalled bool
}

// Begin returns the course of a pull that begins now.
func Begin(now time.Time) Course {
	return Course{moved: now, told: now, gap: FirstStep, step: now.Add(FirstStep), toldAt: -1}
}

// Next takes a sample and returns the course after it, with what to tell.
func (c Course) Next(s Sample, now time.Time) (Course, []Notice) {
	if s.DoneBytes != c.raw.DoneBytes || s.TotalBytes != c.raw.TotalBytes {
		c.moved, c.stalled = now, false
	}
	c.raw = s
	if s.TotalBytes == c.Seen.TotalBytes {
		s.DoneBytes = max(s.DoneBytes, c.Seen.DoneBytes)
	}
	if s.TotalBytes > 0 {
		s.DoneBytes = min(s.DoneBytes, s.TotalBytes)
	}
	if s.TotalBytes != c.Seen.TotalBytes || c.toldAt < 0 { // the speed counts from what was here before
		c.toldAt, c.told = s.DoneBytes, now
	}
	c.Seen = s
	var out []Notice
	if !s.expects() {
		c.moved = now
	}
	if idle := now.Sub(c.moved); idle >= StallAfter && !c.stalled {
		c.stalled = true
		if c.stalls++; c.stalls <= maxStalls {
			out = append(out, Notice{Stalled, c.stallText(idle)})
		}
	}
	if now.Before(c.step) || c.steps >= maxSteps {
		return c, out
	}
	if s.TotalBytes > 0 && !c.stalled {
		out = append(out, Notice{Progress, c.progressText(now)})
		c.steps++
		c.told, c.toldAt = now, s.DoneBytes
	}
	c.gap *= 2
	c.step = now.Add(c.gap)
	return c, out
}

func (c Course) stallText(idle time.Duration) string {
	text := fmt.Sprintf("nothing has arrived for %v", idle.Truncate(time.Second))
	if c.Seen.TotalBytes > 0 {
		text += "; " + c.Seen.text() + " are here"
	}
	return text
}

func (c Course) progressText(now time.Time) string {
	if c.Seen.complete() {
		_, total := amounts(0, c.Seen.TotalBytes)
		return "all " + total + " are here and are being unpacked"
	}
	text := c.Seen.text()
	if took := now.Sub(c.told).Seconds(); took > 0 {
		text += ", " + speed(float64(c.Seen.DoneBytes-c.toldAt)/took)
	}
	return text
}

// Waiting is what a container says that waits for the pull; empty while too
// little is known.
func (c Course) Waiting() string {
	if c.Seen.TotalBytes == 0 {
		return ""
	}
	_, total := amounts(0, c.Seen.TotalBytes)
	if c.Seen.complete() {
		return "pulling image: unpacking " + total
	}
	return fmt.Sprintf("pulling image: %d%% of %s", c.Seen.percent(), total)
}

// amounts writes two numbers of bytes in the unit of the second.
func amounts(done, total int64) (doneText, totalText string) {
	unit, size := unitOf(float64(total))
	return number(float64(done) / size), number(float64(total)/size) + " " + unit
}

func speed(bytesPerSecond float64) string {
	unit, size := unitOf(bytesPerSecond)
	return fmt.Sprintf("%.1f %s/s", bytesPerSecond/size, unit)
}

func unitOf(bytes float64) (unit string, size float64) {
	const step = 1024
	size = 1
	for _, unit = range []string{"B", "KiB", "MiB", "GiB", "TiB"} {
		if bytes < step*size {
			return unit, size
		}
		size *= step
	}
	return unit, size / step
}

// number writes a value with three digits or so.
func number(value float64) string {
	if value < 10 && value != math.Trunc(value) {
		return fmt.Sprintf("%.1f", value)
	}
	return fmt.Sprintf("%.0f", value)
}
