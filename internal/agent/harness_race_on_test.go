//go:build race

package agent

// filtersLoop is false, because the C library of the race detector may read files on any thread; see forbidIO.
const filtersLoop = false
