package eviction

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Reading is one measurement of a signal.
type Reading struct{ Available, Capacity int64 }

// Readings are the measurements of one moment. A signal that could not be measured is
// missing: what was known of it stays.
type Readings map[Signal]Reading

// Mark is what is remembered of a threshold.
type Mark struct {
	// On says that it is met, Since when that began.
	On    bool          `json:"on,omitempty"`
	Since pod.Timestamp `json:"since"`
	// Last is when it was met last, as far as was looked.
	Last pod.Timestamp `json:"last"`
	// Text is what was measured then.
	Text string `json:"text,omitempty"`
}

// History is what is remembered of the thresholds.
type History map[string]Mark

// Pressure is a condition of the node that holds, and why.
type Pressure struct {
	Condition corev1.NodeConditionType
	Message   string
}

// Verdict is what readings come to.
type Verdict struct {
	History History
	// Changed says that the history is to be written down: something began or ended.
	Changed bool
	// Met are the thresholds that ask for something to be done, in order.
	Met []Threshold
	// Pressures are the conditions that hold: memory, disk, processes.
	Pressures []Pressure
}

// Judge compares readings with thresholds. A condition holds for hold after the last
// time that one of its thresholds was met.
func Judge(before History, thresholds []Threshold, readings Readings, now pod.Timestamp, hold time.Duration) Verdict {
	v := Verdict{History: History{}}
	why := map[corev1.NodeConditionType]string{}
	for _, t := range sorted(thresholds) {
		old, known := before[t.id()]
		r, measured := readings[t.Signal]
		mark := old
		if measured {
			mark = t.mark(old, r, now)
		}
		v.Changed = v.Changed || mark.On != old.On
		switch {
		case !mark.On && (!known || mark.Last.Since(now) >= hold):
			v.Changed = v.Changed || known
			continue // forgotten
		case mark.On && measured && mark.Since.Since(now) >= t.Grace:
			v.Met = append(v.Met, t)
		}
		v.History[t.id()] = mark
		if c := t.Signal.Condition(); why[c] == "" {
			why[c] = mark.Text
			if !mark.On {
				why[c] += "; that is over"
			}
		}
	}
	for id := range before { // what has no threshold any more
		if _, kept := v.History[id]; !kept {
			v.Changed = true
		}
	}
	v.Pressures = pressures(why)
	return v
}

// Sudden reports whether the node has just run short of memory by a hard threshold: the
// kernel does not wait for the next look. One that is known is no news.
func Sudden(before History, thresholds []Threshold, readings Readings) bool {
	return slices.ContainsFunc(thresholds, func(t Threshold) bool {
		r, measured := readings[t.Signal]
		return t.Hard && measured && t.Signal.Condition() == corev1.NodeMemoryPressure && !before[t.id()].On &&
			r.Available < t.Below.of(r.Capacity)
	})
}

// Plenty reports whether more than a quarter of what was measured is left, whatever the thresholds say.
func Plenty(readings Readings) bool {
	const parts = 4
	for _, r := range readings {
		if r.Available <= r.Capacity/parts {
			return false
		}
	}
	return true
}

// pressures returns the conditions that hold for a reason, in the order in which they
// are told.
func pressures(why map[corev1.NodeConditionType]string) []Pressure {
	var out []Pressure
	for _, c := range []corev1.NodeConditionType{corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure} {
		if text := why[c]; text != "" {
			out = append(out, Pressure{Condition: c, Message: text})
		}
	}
	return out
}

// mark returns what is remembered of a threshold after a reading.
func (t Threshold) mark(old Mark, r Reading, now pod.Timestamp) Mark {
	goal := t.Below.of(r.Capacity)
	if old.On {
		goal += t.Reclaim.of(r.Capacity)
	}
	if r.Available >= goal {
		if old.On {
			old.Last = now // it ended since the last look
		}
		old.On = false
		return old
	}
	m := Mark{On: true, Since: now, Last: now, Text: fmt.Sprintf("%s is %s of %s, and the threshold %s",
		t.Signal, t.Signal.text(r.Available), t.Signal.text(r.Capacity), t.Signal.text(goal))}
	if old.On {
		m.Since = old.Since
	}
	return m
}
