package testenv_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// The two shards together run each test on both flavors, and each shard uses both.
func TestFlavors(t *testing.T) {
	t.Setenv("TEST_HALF", "")
	require.Equal(t, []testenv.Flavor{testenv.Debian, testenv.V2}, testenv.Flavors(t))
	first := map[testenv.Flavor]int{}
	for _, name := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("TEST_HALF", "1")
			one := testenv.Flavors(t)
			t.Setenv("TEST_HALF", "2")
			both := slices.Concat(one, testenv.Flavors(t))
			require.Len(t, one, 1)
			require.ElementsMatch(t, []testenv.Flavor{testenv.Debian, testenv.V2}, both)
			first[one[0]]++
		})
	}
	require.Len(t, first, 2)
}
