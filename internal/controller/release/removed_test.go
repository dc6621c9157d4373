package release

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestDeletedApplicationIsInstalledAgain(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": chart("a")})
	n.deliver(map[string]string{"/m": chart("b")})
	n.deliver(nil)
	clear(n.released)
	require.Empty(t, n.deliver(map[string]string{"/m": chart("c")}))
	require.Equal(t, "job/backup@4", n.deliver(map[string]string{"/m": chart("a")}))
}

func TestRemovedFileCountsAsInstalledForAnHour(t *testing.T) {
	for absence, want := range map[time.Duration]string{rememberRemovedFor - time.Second: "/m:key=a", rememberRemovedFor: "/m:key=b"} {
		n := newNode()
		n.deliver(map[string]string{"/m": seeded("a")})
		n.deliver(nil)
		require.Equal(t, []string{"/m"}, n.RemovedOrigins())
		n.Accept(objects.Set{Source: objects.FileSource}, n.apps["/m"].RemovedAt.Add(absence))
		n.deliver(map[string]string{"/m": seeded("b")})
		require.Equal(t, want, n.secrets())
		require.Empty(t, n.RemovedOrigins())
	}
}
