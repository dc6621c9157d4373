package config

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/pod"
)

// defaultShutdown is the default shutdownGracePeriod. The kubelet's is zero because a cluster drains its nodes,
// but nothing drains a standalone machine.
const defaultShutdown = 30 * time.Second

// criticalPriority is the lowest priority of critical pods.
const criticalPriority = 2_000_000_000

// ShutdownPriority is the shutdown grace period of pods from this priority up to that of the next entry.
type ShutdownPriority struct {
	// Priority is the lowest pod priority that this entry covers. It must be unique in the list.
	Priority int32 `json:"priority"`
	// ShutdownGracePeriodSeconds is the time that these pods get to stop. It must not be negative, and 0 counts as
	// 1.
	ShutdownGracePeriodSeconds int32 `json:"shutdownGracePeriodSeconds"`
}

// ShutdownGroup is a priority group of a graceful node shutdown: the pods with a priority less than Below that are in
// no earlier group. The last group covers all remaining priorities.
type ShutdownGroup struct {
	Below int64
	Grace time.Duration
}

// ShutdownGroups returns the priority groups in the order in which their pods stop, or nil if graceful shutdown is
// disabled. Each group gets at least one second, the shortest grace period of a container.
func (c *Configuration) ShutdownGroups() []ShutdownGroup {
	if list := c.ShutdownGracePeriodByPodPriority; len(list) > 0 {
		list = slices.Clone(list)
		slices.SortFunc(list, func(a, b ShutdownPriority) int { return cmp.Compare(a.Priority, b.Priority) })
		levels := make([]ShutdownGroup, 0, len(list))
		for i, entry := range list {
			below := int64(math.MaxInt64)
			if i+1 < len(list) {
				below = int64(list[i+1].Priority)
			}
			levels = append(levels, ShutdownGroup{below, truncateGrace(time.Duration(entry.ShutdownGracePeriodSeconds) * time.Second)})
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
	return []ShutdownGroup{{criticalPriority, truncateGrace(total - critical)}, {math.MaxInt64, truncateGrace(critical)}}
}

// ShutdownDelay returns how long a shutdown must be delayed to stop all groups, or zero if there are none.
func ShutdownDelay(levels []ShutdownGroup) time.Duration {
	if len(levels) == 0 {
		return 0
	}
	totalGrace := pod.ShutdownSlack // time for killed containers to exit
	for _, l := range levels {
		totalGrace += l.Grace
	}
	return totalGrace
}

func (c *Configuration) shutdownTotal() time.Duration {
	if d := c.ShutdownGracePeriod; d != nil {
		return d.Duration
	}
	return defaultShutdown
}

// truncateGrace truncates to whole seconds, the resolution of CRI, with a minimum of one.
func truncateGrace(d time.Duration) time.Duration {
	return max(d.Truncate(time.Second), time.Second)
}

func (c *Configuration) checkShutdown(l *errorList) {
	const total, critical, list = "shutdownGracePeriod", "shutdownGracePeriodCriticalPods", "shutdownGracePeriodByPodPriority"
	totalGrace := c.shutdownTotal()
	l.check(totalGrace == 0 || totalGrace >= time.Second, total, "%s is neither 0s nor at least 1s", totalGrace)
	if d := c.ShutdownGracePeriodCriticalPods; d != nil {
		l.check(d.Duration == 0 || d.Duration >= time.Second, critical, "%s is neither 0s nor at least 1s", d.Duration)
		l.check(d.Duration <= totalGrace, critical, "%s is more than shutdownGracePeriod, which is %s and includes it", d.Duration, totalGrace)
	}
	if len(c.ShutdownGracePeriodByPodPriority) == 0 {
		return
	}
	l.check(c.ShutdownGracePeriod == nil || c.ShutdownGracePeriod.Duration == 0, list,
		"cannot be combined with shutdownGracePeriod; set only one")
	l.check(c.ShutdownGracePeriodCriticalPods == nil || c.ShutdownGracePeriodCriticalPods.Duration == 0, list,
		"cannot be combined with shutdownGracePeriodCriticalPods; set only one")
	for i, entry := range c.ShutdownGracePeriodByPodPriority {
		same := func(other ShutdownPriority) bool { return other.Priority == entry.Priority }
		first := slices.IndexFunc(c.ShutdownGracePeriodByPodPriority, same)
		l.check(first == i, fmt.Sprintf("%s[%d].priority", list, i), "%d is that of %s[%d] too", entry.Priority, list, first)
		l.check(entry.ShutdownGracePeriodSeconds >= 0, fmt.Sprintf("%s[%d].shutdownGracePeriodSeconds", list, i), "%d is less than zero",
			entry.ShutdownGracePeriodSeconds)
	}
}
