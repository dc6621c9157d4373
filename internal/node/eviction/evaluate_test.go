package eviction_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	mi               = 1 << 20
	gi               = 1 << 30
	transitionPeriod = 5 * time.Minute
)

// at returns the timestamp at an uptime of d.
func at(d time.Duration) pod.Timestamp {
	return pod.Timestamp{Wall: time.Unix(1_700_000_000, 0).Add(d), Boot: d, BootID: "boot"}
}

func bytes(n int64) pod.EvictionAmount     { return pod.EvictionAmount{Quantity: n} }
func percent(p float64) pod.EvictionAmount { return pod.EvictionAmount{Percent: p} }
func reading(n, capacity int64) eviction.Reading {
	return eviction.Reading{Available: n, Capacity: capacity}
}

// evaluator evaluates successive readings.
type evaluator struct {
	thresholds []eviction.Threshold
	last       eviction.Result
}

func (w *evaluator) observe(d time.Duration, r eviction.Readings) eviction.Result {
	w.last = eviction.Evaluate(w.last.History, w.thresholds, r, at(d), transitionPeriod)
	return w.last
}

func (w *evaluator) memory(d time.Duration, available int64) eviction.Result {
	return w.observe(d, eviction.Readings{eviction.Memory: reading(available, 10*gi)})
}

func conditions(v eviction.Result) []corev1.NodeConditionType {
	var out []corev1.NodeConditionType
	for _, p := range v.Pressures {
		out = append(out, p.Condition)
	}
	return out
}

func signals(v eviction.Result) []eviction.Signal {
	var out []eviction.Signal
	for _, t := range v.Met {
		out = append(out, t.Signal)
	}
	return out
}

// TestHardThreshold checks that a hard threshold applies at once, and that its condition lasts for the transition period.
func TestHardThreshold(t *testing.T) {
	w := &evaluator{thresholds: []eviction.Threshold{{Signal: eviction.Memory, Hard: true, Below: bytes(100 * mi)}}}
	v := w.memory(0, 100*mi)
	require.Empty(t, v.Met, "a reading equal to the threshold does not meet it")
	require.Empty(t, v.Pressures)
	require.False(t, v.Changed)

	v = w.memory(10*time.Second, 100*mi-1)
	require.Len(t, v.Met, 1)
	require.Equal(t, []eviction.Pressure{{
		Condition: corev1.NodeMemoryPressure, Message: "memory.available is 100.0 MiB of 10.0 GiB, below the threshold of 100.0 MiB",
	}}, v.Pressures)
	require.True(t, v.Changed)
	require.False(t, w.memory(20*time.Second, mi).Changed, "continued pressure is not a change")

	v = w.memory(30*time.Second, gi)
	require.Empty(t, v.Met)
	require.True(t, v.Changed)
	require.Equal(t, "memory.available is 1.0 MiB of 10.0 GiB, below the threshold of 100.0 MiB; now recovered, waiting for the transition period", v.Pressures[0].Message)
	require.NotEmpty(t, w.memory(30*time.Second+transitionPeriod-1, gi).Pressures)
	v = w.memory(30*time.Second+transitionPeriod, gi)
	require.Empty(t, v.Pressures)
	require.True(t, v.Changed)
	require.Empty(t, v.History)
}

// Each crossing restarts the transition period.
func TestFlapping(t *testing.T) {
	w := &evaluator{thresholds: []eviction.Threshold{{Signal: eviction.Memory, Hard: true, Below: percent(10)}}}
	require.Len(t, w.memory(0, gi-1).Met, 1)
	require.Empty(t, w.memory(time.Minute, gi).Met)
	require.Len(t, w.memory(4*time.Minute, gi-1).Met, 1)
	w.memory(5*time.Minute, gi)
	require.NotEmpty(t, w.memory(9*time.Minute, gi).Pressures)
	require.Empty(t, w.memory(10*time.Minute, gi).Pressures)
}

// A soft threshold sets the condition at once, but evicts only after its whole grace period.
func TestSoftThreshold(t *testing.T) {
	w := &evaluator{thresholds: []eviction.Threshold{
		{Signal: eviction.Memory, Hard: true, Below: bytes(mi)},
		{Signal: eviction.Memory, Below: bytes(gi), Grace: time.Minute},
	}}
	require.Empty(t, w.memory(0, gi-1).Met)
	require.Equal(t, []corev1.NodeConditionType{corev1.NodeMemoryPressure}, conditions(w.last))
	require.Empty(t, w.memory(59*time.Second, gi-1).Met)
	w.memory(60*time.Second, gi) // recovery resets the grace period
	require.Empty(t, w.memory(61*time.Second, gi-1).Met)
	require.Empty(t, w.memory(120*time.Second, gi-1).Met)
	v := w.memory(121*time.Second, gi-1)
	require.Len(t, v.Met, 1)
	require.False(t, v.Met[0].Hard)
	v = w.memory(131*time.Second, 1)
	require.Len(t, v.Met, 2)
	require.True(t, v.Met[0].Hard, "hard thresholds come first")
}

// A met threshold clears only after the minimum reclaim.
func TestReclaim(t *testing.T) {
	w := &evaluator{thresholds: []eviction.Threshold{{Signal: eviction.Memory, Hard: true, Below: bytes(gi), Reclaim: percent(10)}}}
	require.Empty(t, w.memory(0, gi).Met)
	require.Len(t, w.memory(time.Second, gi-1).Met, 1)
	require.Len(t, w.memory(2*time.Second, gi).Met, 1)
	require.Len(t, w.memory(3*time.Second, 2*gi-1).Met, 1)
	require.Empty(t, w.memory(4*time.Second, 2*gi).Met)
	require.Empty(t, w.memory(5*time.Second, gi).Met)
}

// Memory comes first, and each condition is reported once.
func TestOrder(t *testing.T) {
	w := &evaluator{}
	for _, s := range []eviction.Signal{eviction.PIDs, eviction.ImageFSInodes, eviction.ImageFS, eviction.NodeFSInodes, eviction.NodeFS, eviction.Memory} {
		w.thresholds = append(w.thresholds, eviction.Threshold{Signal: s, Hard: true, Below: bytes(10)})
	}
	w.thresholds = eviction.WithAllocatable(w.thresholds)
	all := eviction.Readings{}
	for _, s := range eviction.Signals() {
		all[s] = reading(9, 100)
	}
	v := w.observe(0, all)
	require.Equal(t, eviction.Signals(), signals(v))
	require.Equal(t, []corev1.NodeConditionType{corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure}, conditions(v))
}

// A missing reading neither evicts nor clears a condition.
func TestUnmeasured(t *testing.T) {
	w := &evaluator{thresholds: []eviction.Threshold{{Signal: eviction.Memory, Hard: true, Below: bytes(gi)}}}
	require.Empty(t, w.observe(0, nil).History)
	w.memory(time.Second, 1)
	v := w.observe(time.Hour, nil)
	require.Empty(t, v.Met)
	require.NotEmpty(t, v.Pressures)
	require.False(t, v.Changed)
}

// The stored history survives an agent restart, and a reboot by using the wall clock.
func TestStateSurvivesReboot(t *testing.T) {
	w := &evaluator{thresholds: []eviction.Threshold{{Signal: eviction.Memory, Hard: true, Below: bytes(gi)}}}
	w.memory(0, 1)
	w.memory(time.Minute, gi)
	booted := pod.Timestamp{Wall: at(time.Minute + transitionPeriod - time.Second).Wall, Boot: time.Second, BootID: "next"}
	v := eviction.Evaluate(w.last.History, w.thresholds, eviction.Readings{eviction.Memory: reading(gi, 10*gi)}, booted, transitionPeriod)
	require.NotEmpty(t, v.Pressures)
	v = eviction.Evaluate(v.History, w.thresholds, nil, booted.Add(time.Second), transitionPeriod)
	require.Empty(t, v.Pressures)
}

// TestRemovedThreshold checks that removing a threshold clears its condition.
func TestRemovedThreshold(t *testing.T) {
	w := &evaluator{thresholds: []eviction.Threshold{{Signal: eviction.Memory, Hard: true, Below: bytes(gi)}}}
	w.memory(0, 1)
	w.thresholds = nil
	v := w.memory(time.Second, 1)
	require.Empty(t, v.Pressures)
	require.True(t, v.Changed)
}

// Only a newly met hard memory threshold triggers eviction before the next periodic check.
func TestMemoryCritical(t *testing.T) {
	hard := []eviction.Threshold{{Signal: eviction.Memory, Hard: true, Below: bytes(100 * mi)}, {Signal: eviction.NodeFS, Hard: true, Below: bytes(100 * mi)}}
	all := eviction.WithAllocatable(hard)
	soft := []eviction.Threshold{{Signal: eviction.Memory, Below: bytes(100 * mi)}}
	low, enough := reading(99*mi, gi), reading(100*mi, gi)
	alreadyMet := eviction.Evaluate(nil, all, eviction.Readings{eviction.Memory: low}, pod.Timestamp{}, time.Minute).History
	recovered := eviction.Evaluate(alreadyMet, all, eviction.Readings{eviction.Memory: enough}, pod.Timestamp{}, time.Minute).History
	for name, c := range map[string]struct {
		before     eviction.History
		thresholds []eviction.Threshold
		readings   eviction.Readings
		want       bool
	}{
		"low memory":               {nil, all, eviction.Readings{eviction.Memory: low}, true},
		"enough memory":            {nil, all, eviction.Readings{eviction.Memory: enough}, false},
		"low allocatable memory":   {nil, all, eviction.Readings{eviction.Memory: enough, eviction.AllocatableMemory: low}, true},
		"low disk space":           {nil, all, eviction.Readings{eviction.NodeFS: low}, false},
		"soft":                     {nil, soft, eviction.Readings{eviction.Memory: low}, false},
		"already met":              {alreadyMet, all, eviction.Readings{eviction.Memory: low}, false},
		"met again after recovery": {recovered, all, eviction.Readings{eviction.Memory: low}, true},
		"not measured":             {nil, all, nil, false},
		"no thresholds":            {nil, nil, eviction.Readings{eviction.Memory: low}, false},
		"second signal newly met":  {alreadyMet, all, eviction.Readings{eviction.Memory: low, eviction.AllocatableMemory: low}, true},
		"both signals already met": {eviction.Evaluate(nil, all, eviction.Readings{eviction.Memory: low, eviction.AllocatableMemory: low}, pod.Timestamp{}, time.Minute).History, all, eviction.Readings{eviction.Memory: low, eviction.AllocatableMemory: low}, false},
	} {
		require.Equal(t, c.want, eviction.MemoryCritical(c.before, c.thresholds, c.readings), name)
	}
}

func TestHasHeadroom(t *testing.T) {
	require.True(t, eviction.HasHeadroom(eviction.Readings{eviction.Memory: reading(gi, 3*gi)}))
	require.False(t, eviction.HasHeadroom(eviction.Readings{eviction.Memory: reading(gi, 3*gi), eviction.AllocatableMemory: reading(gi, 4*gi)}))
}
