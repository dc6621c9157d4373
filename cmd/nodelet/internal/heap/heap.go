// Package heap tunes Go's garbage collector for short commands and for a mostly idle agent. It does nothing if GOGC is
// set. It must import only the standard library, so that it is initialized before the Kubernetes packages.
package heap

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

// Values of GOGC.
const (
	// startupPercent defers the first collection until the heap has 16 MB, which most commands never reach.
	startupPercent = 400
	defaultPercent = 100
	// agentPercent trades CPU time for memory, even in a burst: the heap stays fragmented up to its peak size.
	agentPercent = 50
)

const (
	samplePeriod = time.Second
	// busyBytes is the allocation per sample that begins or continues a burst.
	busyBytes = 512 << 10
	// quietSamples is the number of consecutive samples below busyBytes that ends a burst.
	quietSamples = 2
	// releaseBytes is the allocation of the smallest burst that is worth two extra collections.
	releaseBytes = 8 << 20
)

//nolint:gochecknoglobals // the collector is global too
var isAgent atomic.Bool

func init() { //nolint:gochecknoinits // package initialization alone would trigger a collection
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(startupPercent)
		afterNextGC(func() {
			debug.SetGCPercent(defaultPercent)
			if isAgent.Load() { // in this order, so that Run's setting is never undone
				debug.SetGCPercent(agentPercent)
			}
		})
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
	isAgent.Store(true) // startupPercent stays in effect while the agent adopts its pods
	for startup := true; ctx.Err() == nil; startup = false {
		if waitForQuiet(ctx, allocatedBytes) >= releaseBytes || startup {
			debug.SetGCPercent(agentPercent)
			runtime.GC()         // a sync.Pool survives one collection
			debug.FreeOSMemory() // the Go runtime would keep it for minutes
		}
		collected, notify := context.WithCancel(ctx)
		afterNextGC(notify)
		<-collected.Done()
	}
}

// waitForQuiet waits until the current burst ends, and returns the bytes that it allocated.
func waitForQuiet(ctx context.Context, allocated func() uint64) (burst uint64) {
	for quiet := 0; quiet < quietSamples; {
		before := allocated()
		select {
		case <-ctx.Done():
			return 0
		case <-time.After(samplePeriod):
		}
		if sample := allocated() - before; sample >= busyBytes {
			burst, quiet = burst+sample, 0
		} else {
			quiet++
		}
	}
	return burst
}

func allocatedBytes() uint64 {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}
