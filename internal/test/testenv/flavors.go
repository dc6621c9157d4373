package testenv

import (
	"hash/fnv"
	"os"
	"slices"
	"testing"
)

// halfVariable says which half of the tests on real runtimes is played: a test that is
// for both flavors is played on one of them in half 1, and on the other in half 2. Empty
// means all of both.
const halfVariable = "TEST_HALF"

// Flavors returns the flavors that a test is played on in this run. Which one a half has
// follows from the test's name, so each half meets both.
func Flavors(tb testing.TB) []Flavor {
	tb.Helper()
	all := []Flavor{Debian, V2}
	half := os.Getenv(halfVariable)
	if half == "" {
		return all
	}
	turn := slices.Index([]string{"1", "2"}, half)
	if turn < 0 {
		tb.Fatalf("%s=%q: it must be 1 or 2", halfVariable, half)
	}
	sum := fnv.New32a()
	_, _ = sum.Write([]byte(tb.Name()))
	return []Flavor{all[(int(sum.Sum32()%2)+turn)%2]}
}
