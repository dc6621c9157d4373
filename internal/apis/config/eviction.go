package config

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/pod"
)

// EvictionThreshold is the value of a signal below which pods are evicted.
type EvictionThreshold struct {
	Signal string
	Hard   bool
	Below  pod.EvictionAmount
	// Grace is the grace period of a soft threshold.
	Grace time.Duration
	// Reclaim is the signal's evictionMinimumReclaim.
	Reclaim pod.EvictionAmount
}

// The eviction signals that are measured in bytes.
const (
	signalMemory  = "memory.available"
	SignalNodeFS  = "nodefs.available"
	SignalImageFS = "imagefs.available"
)

// The eviction signals that count inodes.
const (
	SignalNodeFSInodes  = "nodefs.inodesFree"
	SignalImageFSInodes = "imagefs.inodesFree"
)

func evictionSignals() []string {
	return []string{signalMemory, SignalNodeFS, SignalNodeFSInodes, SignalImageFS, SignalImageFSInodes, "pid.available"}
}

// defaultEvictionHard returns the kubelet's defaults in a cluster. No other node takes over the pods of a standalone node, so they
// keep running until the disk is nearly full.
func (c *Configuration) defaultEvictionHard() map[string]pod.EvictionAmount {
	out := map[string]pod.EvictionAmount{
		signalMemory: {Quantity: 100 << 20},
		SignalNodeFS: {Percent: 10}, SignalNodeFSInodes: {Percent: 5},
		SignalImageFS: {Percent: 15}, SignalImageFSInodes: {Percent: 5},
	}
	if !c.JoinsCluster() {
		nearlyFull := pod.EvictionAmount{Percent: 5, Max: 5 << 30}
		out[SignalNodeFS], out[SignalImageFS] = nearlyFull, nearlyFull
	}
	return out
}

// hardThreshold returns the effective hard threshold of a signal, or zero.
func (c *Configuration) hardThreshold(signal string) pod.EvictionAmount {
	text, isSet := c.EvictionHard[signal]
	if !isSet && (c.EvictionHard == nil || c.MergeDefaultEvictionSettings) {
		return c.defaultEvictionHard()[signal]
	}
	below, _ := parseEvictionAmount(text)
	return below
}

// EvictionThresholds returns the effective thresholds by signal, hard before soft. It omits invalid ones, and those
// disabled with 0 or 100%.
func (c *Configuration) EvictionThresholds() []EvictionThreshold {
	var out []EvictionThreshold
	for _, signal := range evictionSignals() {
		reclaim, _ := parseEvictionAmount(c.EvictionMinimumReclaim[signal])
		if below := c.hardThreshold(signal); enablesEviction(below) {
			out = append(out, EvictionThreshold{Signal: signal, Hard: true, Below: below, Reclaim: reclaim})
		}
		grace, graceErr := time.ParseDuration(c.EvictionSoftGracePeriod[signal])
		if below, err := parseEvictionAmount(c.EvictionSoft[signal]); err == nil && graceErr == nil && enablesEviction(below) {
			out = append(out, EvictionThreshold{Signal: signal, Below: below, Grace: grace, Reclaim: reclaim})
		}
	}
	return out
}

// EvictionBytes returns the free space below which pods are evicted, for a file system that the signals measure. For the signals
// of inodes, capacity and the result count inodes.
func (c *Configuration) EvictionBytes(capacity int64, signals ...string) (bytes int64) {
	for _, t := range c.EvictionThresholds() {
		if slices.Contains(signals, t.Signal) {
			bytes = max(bytes, t.Below.Of(capacity))
		}
	}
	return bytes
}

// LowDiskBytes returns the free space below which a standalone node reports a file system as low: twice EvictionBytes. The doubling
// stops where image garbage collection begins by default, because old images fill a healthy disk that far. It is 0 in a cluster.
func (c *Configuration) LowDiskBytes(capacity int64, signals ...string) int64 {
	if c.JoinsCluster() {
		return 0
	}
	evictAt := c.EvictionBytes(capacity, signals...)
	collectAt := pod.EvictionAmount{Percent: 100 - defaultImageGCHighPercent}.Of(capacity)
	return max(evictAt, min(2*evictAt, collectAt))
}

// IsolatesLocalStorage reports whether ephemeral storage limits are enforced.
func (c *Configuration) IsolatesLocalStorage() bool {
	return c.LocalStorageCapacityIsolation == nil || *c.LocalStorageCapacityIsolation
}

// EvictionReserve returns the resources that hard thresholds subtract from node allocatable.
func (c *Configuration) EvictionReserve(capacity corev1.ResourceList) corev1.ResourceList {
	out := corev1.ResourceList{}
	for _, t := range c.EvictionThresholds() {
		name := map[string]corev1.ResourceName{
			signalMemory: corev1.ResourceMemory,
			SignalNodeFS: corev1.ResourceEphemeralStorage,
		}[t.Signal]
		if q, has := capacity[name]; has && t.Hard {
			out[name] = *resource.NewQuantity(t.Below.Of(q.Value()), resource.BinarySI)
		}
	}
	return out
}

func enablesEviction(a pod.EvictionAmount) bool {
	return a.Quantity > 0 || (a.Percent > 0 && a.Percent < 100)
}

// parseEvictionAmount reads a quantity such as 1Gi, or a percentage such as 10%.
func parseEvictionAmount(text string) (pod.EvictionAmount, error) {
	if number, percent := strings.CutSuffix(text, "%"); percent {
		p, err := strconv.ParseFloat(number, 64)
		if err != nil || !(p >= 0 && p <= 100) { // also rejects NaN
			return pod.EvictionAmount{}, fmt.Errorf("%q is not a percentage between 0%% and 100%%", text)
		}
		return pod.EvictionAmount{Percent: p}, nil
	}
	q, err := resource.ParseQuantity(text)
	if err != nil || q.Sign() < 0 {
		return pod.EvictionAmount{}, fmt.Errorf("%q is neither a quantity, such as 500Mi, nor a percentage, such as 10%%", text)
	}
	return pod.EvictionAmount{Quantity: q.Value()}, nil
}

func (c *Configuration) checkEviction(l *errorList) {
	checkSignals(l, "evictionHard", c.EvictionHard)
	checkSignals(l, "evictionSoft", c.EvictionSoft)
	checkSignals(l, "evictionMinimumReclaim", c.EvictionMinimumReclaim)
	for _, signal := range slices.Sorted(maps.Keys(c.EvictionSoft)) {
		_, has := c.EvictionSoftGracePeriod[signal]
		l.check(has, join("evictionSoft", signal), "requires an entry in evictionSoftGracePeriod")
	}
	for _, signal := range slices.Sorted(maps.Keys(c.EvictionSoftGracePeriod)) {
		field, text := join("evictionSoftGracePeriod", signal), c.EvictionSoftGracePeriod[signal]
		if !checkSignal(l, field, signal) {
			continue
		}
		d, err := time.ParseDuration(text)
		l.check(err == nil && d >= 0, field, "%q is not a duration, such as 1m30s", text)
	}
	l.check(c.EvictionMaxPodGracePeriod >= 0, "evictionMaxPodGracePeriod", "%d is less than zero", c.EvictionMaxPodGracePeriod)
	l.check(c.EvictionPressureTransitionPeriod.Duration >= 0, "evictionPressureTransitionPeriod", "%s is less than zero",
		c.EvictionPressureTransitionPeriod.Duration)
}

func checkSignals(l *errorList, name string, thresholds map[string]string) {
	for _, signal := range slices.Sorted(maps.Keys(thresholds)) {
		field := join(name, signal)
		if !checkSignal(l, field, signal) {
			continue
		}
		_, err := parseEvictionAmount(thresholds[signal])
		l.check(err == nil, field, "%v", err)
	}
}

// checkSignal rejects unknown signals. As in the kubelet, containerfs thresholds are derived and cannot be set.
func checkSignal(l *errorList, field, signal string) bool {
	known := slices.Contains(evictionSignals(), signal)
	if strings.HasPrefix(signal, "containerfs.") {
		l.check(known, field, "thresholds of containerfs are taken from imagefs, and cannot be set")
		return known
	}
	l.check(known, field, "%q is not one of %s", signal, strings.Join(evictionSignals(), ", "))
	return known
}
