package config

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/pod"
)

// defaultShutdown is what pods have to end in when the machine shuts down. The
// kubelet gives none unless it is told to, since a cluster drains its nodes; of one
// machine nobody else takes care.
const defaultShutdown = 30 * time.Second

// criticalPriority is the least priority of pods that the node cannot do without.
const criticalPriority = 2_000_000_000

// ShutdownPriority is how long the pods of a priority have to end in when the
// machine shuts down, and those above it up to the next entry.
type ShutdownPriority struct {
	Priority                   int32 `json:"priority"`
	ShutdownGracePeriodSeconds int32 `json:"shutdownGracePeriodSeconds"`
}

// ShutdownLevel are the pods of a priority below a bound that are not in the level
// before it, and how long they have. The bound of the last one is above all.
type ShutdownLevel struct {
	Below int64
	Grace time.Duration
}

// ShutdownLevels returns in which order pods end when the machine shuts down; none
// when they are not to be ended by the agent. Who has no time has a second, the
// least that a container can be given.
func (c *Configuration) ShutdownLevels() []ShutdownLevel {
	if list := c.ShutdownGracePeriodByPodPriority; len(list) > 0 {
		list = slices.SortedFunc(slices.Values(list), func(a, b ShutdownPriority) int { return cmp.Compare(a.Priority, b.Priority) })
		levels := make([]ShutdownLevel, 0, len(list))
		for i, entry := range list {
			below := int64(math.MaxInt64)
			if i+1 < len(list) {
				below = int64(list[i+1].Priority)
			}
			levels = append(levels, ShutdownLevel{below, graceOf(time.Duration(entry.ShutdownGracePeriodSeconds) * time.Second)})
		}
		return levels
	}
	total := c.shutdownTotal()
	if total == 0 {
		return nil
	}
	critical := total / 3
	if d := c.ShutdownGracePeriodCriticalPods; d != nil {
		critical = d.Duration
	}
	return []ShutdownLevel{{criticalPriority, graceOf(total - critical)}, {math.MaxInt64, graceOf(critical)}}
}

func (c *Configuration) shutdownTotal() time.Duration {
	if d := c.ShutdownGracePeriod; d != nil {
		return d.Duration
	}
	return defaultShutdown
}

// graceOf returns whole seconds, since CRI knows no others.
func graceOf(d time.Duration) time.Duration {
	return max(d.Truncate(time.Second), time.Second)
}

func (c *Configuration) checkShutdown(l *faultList) {
	const total, critical, list = "shutdownGracePeriod", "shutdownGracePeriodCriticalPods", "shutdownGracePeriodByPodPriority"
	whole := c.shutdownTotal()
	l.check(whole == 0 || whole >= time.Second, total, "%s is neither 0s nor a second at least", whole)
	if d := c.ShutdownGracePeriodCriticalPods; d != nil {
		l.check(d.Duration == 0 || d.Duration >= time.Second, critical, "%s is neither 0s nor a second at least", d.Duration)
		l.check(d.Duration <= whole, critical, "%s is more than shutdownGracePeriod, which is %s and includes it", d.Duration, whole)
	}
	if len(c.ShutdownGracePeriodByPodPriority) == 0 {
		return
	}
	l.check(c.ShutdownGracePeriod == nil || c.ShutdownGracePeriod.Duration == 0, list,
		"it takes the place of shutdownGracePeriod: give one of them")
	l.check(c.ShutdownGracePeriodCriticalPods == nil || c.ShutdownGracePeriodCriticalPods.Duration == 0, list,
		"it takes the place of shutdownGracePeriodCriticalPods: give one of them")
	for i, entry := range c.ShutdownGracePeriodByPodPriority {
		same := func(other ShutdownPriority) bool { return other.Priority == entry.Priority }
		first := slices.IndexFunc(c.ShutdownGracePeriodByPodPriority, same)
		l.check(first == i, fmt.Sprintf("%s[%d].priority", list, i), "%d is that of %s[%d] too", entry.Priority, list, first)
		l.check(entry.ShutdownGracePeriodSeconds >= 0, fmt.Sprintf("%s[%d].shutdownGracePeriodSeconds", list, i), "%d is less than zero",
			entry.ShutdownGracePeriodSeconds)
	}
}

// ShutdownDelay is how long a shutdown has to wait for pods that end in levels, zero
// when there are none.
func ShutdownDelay(levels []ShutdownLevel) time.Duration {
	if len(levels) == 0 {
		return 0
	}
	whole := pod.LastGrace
	for _, l := range levels {
		whole += l.Grace
	}
	return whole
}
