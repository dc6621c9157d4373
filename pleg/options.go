package pleg

import (
	"cmp"
	"time"

	"nodelet.dev/nodelet/internal/host/sched"
)

// Options configure a PLEG. A zero field takes its value from [Defaults].
type Options struct {
	RelistSlow  time.Duration // longest relist period while the event stream is connected
	RelistFast  time.Duration // relist period while the stream is down, and delay before retrying a failed call
	Timeout     time.Duration // timeout of one relist or inspection
	Inspections int           // maximum number of concurrent inspections
	Stale       time.Duration // age of the last successful relist at which Check fails
	// Observe, if set, receives the duration of each relist and the interval since the start of the last successful relist.
	// The interval is zero until a relist has succeeded. Observe must not block.
	Observe func(took, interval time.Duration)
	// Scheduler replaces goroutines and the clock in simulations.
	Scheduler Scheduler
}

// Defaults returns the default options.
func Defaults() Options { return Options{}.withDefaults() }

func (o Options) withDefaults() Options {
	o.RelistSlow = cmp.Or(o.RelistSlow, time.Minute)
	o.RelistFast = cmp.Or(o.RelistFast, time.Second)
	o.Timeout = cmp.Or(o.Timeout, 2*time.Minute)
	o.Inspections = cmp.Or(o.Inspections, 8)
	o.Stale = cmp.Or(o.Stale, 3*time.Minute)
	if o.Scheduler == nil {
		o.Scheduler = sched.Real{}
	}
	return o
}
