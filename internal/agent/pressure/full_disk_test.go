package pressure

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/sets"
)

func TestReleaseBackoff(t *testing.T) {
	var b releaseBackoff
	now := time.Now()
	require.False(t, b.allow(nil, now), "nothing is blocked")
	releases := 0
	for i := range 24 * 3600 {
		if now = now.Add(time.Second); b.allow(sets.New([]string{"a", "b"}[i%2]), now) {
			releases++
		}
	}
	require.Equal(t, 14, releases, "alternating causes use less than half of a reserve in a day")
	require.True(t, b.allow(sets.New("a", "c"), now), "a new cause does not wait")
}
