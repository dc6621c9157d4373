// Package heap tunes Go's garbage collector for short commands and for a mostly idle agent. It does nothing if GOGC is
// set. It must import only the standard library, so that it is initialized before the Kubernetes packages.
package heap

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

// Values of GOGC.
const (
	// startupPercent defers the first collection until the heap has 16 MB, which most commands never reach.
	startupPercent = 400
	defaultPercent = 100
	// compactPercent trades CPU time for memory while collections are rare: when idle, or with a large heap.
	compactPercent = 50
)

const (
	samplePeriod = time.Second
	// busyBytes is the allocation per sample that begins or continues a burst.
	busyBytes = 512 << 10
	// quietSamples is the number of consecutive samples below busyBytes that ends a burst.
	quietSamples = 2
	// releaseBytes is the allocation of the smallest burst that is worth an extra collection.
	releaseBytes = 4 << 20
	// smallHeapBytes is the live heap below which compactPercent would collect too often during a burst.
	smallHeapBytes = 12 << 20
)

//nolint:gochecknoglobals // the collector is global too
var endStartup = sync.OnceFunc(func() { debug.SetGCPercent(defaultPercent) })

func init() { //nolint:gochecknoinits // package initialization alone would trigger a collection
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(startupPercent)
		afterNextGC(endStartup)
	}
}

func afterNextGC(f func()) {
	runtime.AddCleanup(new(*byte), func(f func()) { f() }, f) // a pointer, because tiny objects without one share a block
}

// Run keeps the agent's heap small until ctx is done. Only a collection wakes it, so an idle agent does not poll.
func Run(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	endStartup()
	gc := collector{read: readStats, setPercent: debug.SetGCPercent, release: debug.FreeOSMemory}
	for ctx.Err() == nil {
		gc.followBurst(ctx)
		collected, notify := context.WithCancel(ctx)
		afterNextGC(notify)
		<-collected.Done()
	}
}

// collector is the Go runtime, or a fake in tests.
type collector struct {
	read       func() stats
	setPercent func(int) int
	release    func()
}

// followBurst collects a small heap less often while the agent is busy, and then returns the free memory to the
// kernel. The Go runtime would keep it for minutes.
func (c collector) followBurst(ctx context.Context) {
	var burst uint64
	for quiet := 0; quiet < quietSamples; {
		before := c.read()
		select {
		case <-ctx.Done():
			return
		case <-time.After(samplePeriod):
		}
		after := c.read()
		sample := after.allocated - before.allocated
		if sample < busyBytes {
			quiet++
			continue
		}
		if after.live < smallHeapBytes {
			c.setPercent(defaultPercent)
		} else {
			c.setPercent(compactPercent)
		}
		burst, quiet = burst+sample, 0
	}
	if burst >= releaseBytes {
		c.release()
	}
	c.setPercent(compactPercent)
}

// stats are the bytes allocated since the start, and those that survived the last collection.
type stats struct{ allocated, live uint64 }

func readStats() stats {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples)
	return stats{allocated: samples[0].Value.Uint64(), live: samples[1].Value.Uint64()}
}
