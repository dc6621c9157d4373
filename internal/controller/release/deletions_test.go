package release

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
)

func TestApplicationDeletedWithoutTheAgentIsInstalledAgain(t *testing.T) {
	for _, origin := range []string{"/m", "/new"} {
		n := newNode()
		n.deliver(map[string]string{"/m": seeded("a") + secret("db", keep, "a")})
		n.restart()
		n.Delete([]apps.Deletion{{Origin: "/m"}}, time.Time{})
		require.Equal(t, "secret/key@0 job/seed-b@0", n.deliver(map[string]string{origin: seeded("b")}))
		require.Equal(t, origin+":key=b", n.secrets())
	}
}
