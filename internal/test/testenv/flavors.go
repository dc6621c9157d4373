package testenv

import (
	"hash/fnv"
	"os"
	"slices"
	"testing"
)

// shardVariable selects a shard of the real-runtime tests. Each test runs on one flavor in shard 1, and on the other in
// shard 2. If it is empty, tests run on both.
const shardVariable = "TEST_HALF"

// Flavors returns the containerd builds on which a test runs. The choice depends on a hash of the test's name, so each
// shard covers both.
func Flavors(tb testing.TB) []Flavor {
	tb.Helper()
	all := []Flavor{Debian, V2}
	half := os.Getenv(shardVariable)
	if half == "" {
		return all
	}
	shard := slices.Index([]string{"1", "2"}, half)
	if shard < 0 {
		tb.Fatalf("%s=%q: it must be 1 or 2", shardVariable, half)
	}
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(tb.Name()))
	return []Flavor{all[(int(hash.Sum32()%2)+shard)%2]}
}
