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
	// idlePercent trades CPU time for memory while collections are rare.
	idlePercent = 50
)

const (
	samplePeriod = time.Second
	// busyBytes is the allocation per sample that begins or continues a burst.
	busyBytes = 512 << 10
	// quietSamples is the number of consecutive samples below busyBytes that ends a burst.
	quietSamples = 2
	// releaseBytes is the allocation of the smallest burst that is worth an extra collection.
	releaseBytes = 4 << 20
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
	debug.SetGCPercent(idlePercent)
	gc := collector{allocated: allocatedBytes, setPercent: debug.SetGCPercent, release: debug.FreeOSMemory}
	for ctx.Err() == nil {
		gc.followBurst(ctx)
		collected, notify := context.WithCancel(ctx)
		afterNextGC(notify)
		<-collected.Done()
	}
}

// collector is the Go runtime, or a fake in tests.
type collector struct {
	allocated  func() uint64
	setPercent func(int) int
	release    func()
}

// followBurst collects less often while the agent is busy, and then returns the free memory to the kernel. The Go
// runtime would keep it for minutes.
func (c collector) followBurst(ctx context.Context) {
	var burst uint64
	for quiet := 0; quiet < quietSamples; {
		before := c.allocated()
		select {
		case <-ctx.Done():
			return
		case <-time.After(samplePeriod):
		}
		sample := c.allocated() - before
		if sample < busyBytes {
			quiet++
			continue
		}
		if burst == 0 {
			c.setPercent(defaultPercent)
		}
		burst, quiet = burst+sample, 0
	}
	if burst >= releaseBytes {
		c.release()
	}
	if burst > 0 {
		c.setPercent(idlePercent)
	}
}

func allocatedBytes() uint64 {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}
