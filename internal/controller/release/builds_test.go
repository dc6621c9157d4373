package release

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
)

func TestFollowersOfOneTagShareARelease(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": chart("a")})
	builds := map[string]string{"a": "a@sha256:2"}
	sets := n.AcceptBuilds("/m", builds, time.Time{})
	require.Equal(t, 2, apps.HookRelease(sets[0].Workloads[1]))
	require.Empty(t, n.AcceptBuilds("/m", builds, time.Time{}))
	sets = n.AcceptBuilds("/m", map[string]string{"a": ""}, time.Time{})
	require.Zero(t, apps.HookRelease(sets[0].Workloads[1]), "the good build needs no hook")
}
