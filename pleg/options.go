package pleg

import (
	"cmp"
	"time"

	"nodelet.dev/nodelet/internal/host/sched"
)

// Options configure a PLEG. A zero field takes the default in parentheses.
type Options struct {
	RelistSlow  time.Duration // longest relist period while the event stream is connected (1m)
	RelistFast  time.Duration // relist period while the stream is down, and delay before retrying a failed call (1s)
	Timeout     time.Duration // timeout of one relist or inspection (2m)
	Inspections int           // maximum number of concurrent inspections (8)
	Stale       time.Duration // age of the last successful relist at which Check fails (3m)
	// Observe, if set, receives the duration of each relist and the interval since the start of the last successful relist.
	// The interval is zero until a relist has succeeded. Observe must not block.
	Observe func(took, interval time.Duration)
	// Scheduler replaces goroutines and the clock in simulations.
	Scheduler Scheduler
}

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
