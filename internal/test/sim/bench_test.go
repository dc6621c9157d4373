package sim

import (
	"testing"
)

// BenchmarkSimulator measures steps per second. A step is one event and the invariant checks that follow it.
func BenchmarkSimulator(b *testing.B) {
	steps, seed := 0, firstSeed
	for b.Loop() {
		text, w := simulate(uint64(seed), nil)
		if text != "" {
			b.Fatalf("seed %d fails: %s", seed, text)
		}
		steps += w.steps
		seed++
	}
	b.ReportMetric(float64(steps)/b.Elapsed().Seconds(), "steps/s")
}
