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

// Readings are simultaneous measurements. A signal that could not be measured is absent and keeps its previous state.
type Readings map[Signal]Reading

// ThresholdState is the stored state of a threshold.
type ThresholdState struct {
	// Met is true while the threshold is met, and Since is when that began.
	Met   bool          `json:"on,omitempty"`
	Since pod.Timestamp `json:"since"`
	// Last is when it was last observed to be met.
	Last pod.Timestamp `json:"last"`
	// Text describes that measurement.
	Text string `json:"text,omitempty"`
}

// History is the state of each threshold by ID.
type History map[string]ThresholdState

// Pressure is an active node condition and its cause.
type Pressure struct {
	Condition corev1.NodeConditionType
	Message   string
}

// LowDisk is a file system whose free space is close to an eviction threshold, or below it.
type LowDisk struct {
	// Path is the root directory, or the runtime's image directory if that is on another file system.
	Path string
	// Pods are evicted when FreeBytes falls below EvictionBytes.
	FreeBytes, EvictionBytes int64
}

// Result is the result of evaluating the thresholds.
type Result struct {
	History History
	// Changed means that History has a transition and must be stored.
	Changed bool
	// Met lists the thresholds that require action, most urgent first.
	Met []Threshold
	// Pressures are the active conditions.
	Pressures []Pressure
}

// Evaluate compares readings with thresholds. A condition stays active for transitionPeriod after a threshold was last
// met.
func Evaluate(before History, thresholds []Threshold, readings Readings, now pod.Timestamp, transitionPeriod time.Duration) Result {
	result := Result{History: History{}}
	messages := map[corev1.NodeConditionType]string{}
	for _, t := range sorted(thresholds) {
		old, known := before[t.id()]
		r, measured := readings[t.Signal]
		state := old
		if measured {
			state = t.nextState(old, r, now)
		}
		result.Changed = result.Changed || state.Met != old.Met
		switch {
		case !state.Met && (!known || state.Last.Since(now) >= transitionPeriod):
			result.Changed = result.Changed || known
			continue // the threshold needs no history entry
		case state.Met && measured && state.Since.Since(now) >= t.Grace:
			result.Met = append(result.Met, t)
		}
		result.History[t.id()] = state
		if c := t.Signal.Condition(); messages[c] == "" {
			messages[c] = state.Text
			if !state.Met {
				messages[c] += "; now recovered, waiting for the transition period"
			}
		}
	}
	for id := range before { // detect thresholds that are no longer configured
		if _, kept := result.History[id]; !kept {
			result.Changed = true
		}
	}
	result.Pressures = pressures(messages)
	return result
}

// MemoryCritical reports whether a hard memory threshold is newly met. The OOM killer would not wait for the next
// periodic check.
func MemoryCritical(before History, thresholds []Threshold, readings Readings) bool {
	return slices.ContainsFunc(thresholds, func(t Threshold) bool {
		r, measured := readings[t.Signal]
		return t.Hard && measured && t.Signal.Condition() == corev1.NodeMemoryPressure && !before[t.id()].Met &&
			r.Available < t.Below.Of(r.Capacity)
	})
}

// HasHeadroom reports whether every signal has more than a quarter of its capacity available.
func HasHeadroom(readings Readings) bool {
	const parts = 4
	for _, r := range readings {
		if r.Available <= r.Capacity/parts {
			return false
		}
	}
	return true
}

// pressures returns the conditions that have a message, in reporting order.
func pressures(messages map[corev1.NodeConditionType]string) []Pressure {
	var out []Pressure
	for _, c := range []corev1.NodeConditionType{corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure} {
		if text := messages[c]; text != "" {
			out = append(out, Pressure{Condition: c, Message: text})
		}
	}
	return out
}

// nextState returns the threshold's state after a reading.
func (t Threshold) nextState(old ThresholdState, r Reading, now pod.Timestamp) ThresholdState {
	goal := t.Below.Of(r.Capacity)
	if old.Met {
		goal += t.Reclaim.Of(r.Capacity)
	}
	if r.Available >= goal {
		if old.Met {
			old.Last = now // it cleared since the previous reading
		}
		old.Met = false
		return old
	}
	m := ThresholdState{Met: true, Since: now, Last: now, Text: fmt.Sprintf("%s is %s of %s, below the threshold of %s",
		t.Signal, t.Signal.format(r.Available), t.Signal.format(r.Capacity), t.Signal.format(goal))}
	if old.Met {
		m.Since = old.Since
	}
	return m
}
