package testenv

import (
	"os"
	"slices"
	"testing"
)

// flavorVariable limits the real tests to one flavor. `make test-real CONTAINERD=...` sets it.
const flavorVariable = "TEST_CONTAINERD"

// Flavors returns the containerd builds on which a test runs: all of them, unless this run has selected one.
func Flavors(tb testing.TB) []Flavor {
	tb.Helper()
	all := []Flavor{Debian, V2}
	selected := Flavor(os.Getenv(flavorVariable))
	if selected == "" {
		return all
	}
	if !slices.Contains(all, selected) {
		tb.Fatalf("%s=%q: it must be one of %q", flavorVariable, selected, all)
	}
	return []Flavor{selected}
}
