package release

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/source"
)

func TestInstallHookKeepsFirstVersion(t *testing.T) {
	for _, origin := range []string{"/m", "http://host/shop", "/shop" + source.AppSuffix} {
		n := newNode()
		n.deliver(map[string]string{origin: seeded("a")})
		for range 2 {
			require.Equal(t, "secret/key@0 job/seed-a@0", n.deliver(map[string]string{origin: seeded("b")}))
			require.Equal(t, origin+":key=a", n.secrets())
			history := n.Histories()[0]
			require.Len(t, history.Releases, 2, "a restart is no release")
			require.Equal(t, []string{"deployment/web"}, history.Releases[1].Changed)
			require.Equal(t, []string{"pod/seed-a"}, history.Kept)
			require.Equal(t, []string{"secret/key", "pod/seed-b"}, history.IgnoredHooks)
			n.restart()
		}
	}
}

func TestMoveToAnotherNamespaceIsAnInstall(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": seeded("a")})
	moved := strings.ReplaceAll(seeded("a"), "metadata: {name:", "metadata: {namespace: shop, name:")
	require.Contains(t, n.deliver(map[string]string{"/m": moved}), "shop/job/seed-a@0")
}
