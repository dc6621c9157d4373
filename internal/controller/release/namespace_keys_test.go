package release

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
)

func depot(team string) string {
	return "{apiVersion: v1, kind: Namespace, metadata: {name: depot, labels: {team: " + team + "}}}\n---\n"
}

func TestRenamedFileKeepsItsNamespace(t *testing.T) {
	for _, namespaceComesFirst := range []bool{false, true} {
		n := newNode()
		n.deliver(map[string]string{"/m": depot("a") + web("a"), "/other": depot("a")})
		if namespaceComesFirst {
			n.deliver(map[string]string{"/m": depot("a") + web("a"), "/n": depot("a"), "/other": depot("a")})
		}
		n.deliver(map[string]string{"/n": depot("a") + web("a"), "/other": depot("a")})
		require.Empty(t, n.RemovedOrigins())
		releases := n.Histories()[0].Releases
		require.Len(t, releases, 1)
		require.Equal(t, []string{"deployment/web", "namespace/depot"}, releases[0].Added)
	}
}

func TestNamespaceOfAnEarlierVersionIsNoRelease(t *testing.T) {
	const keyed = "4da12da337c23c0a/namespace/depot"
	for name, c := range map[string]struct {
		origin, manifest string
		changed, removed []string
	}{
		"unchanged": {origin: "/m", manifest: depot("a")},
		"renamed":   {origin: "/n", manifest: depot("a")},
		"edited":    {origin: "/m", manifest: depot("b"), changed: []string{"namespace/depot"}},
		"removed":   {origin: "/m", removed: []string{"namespace/depot"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode()
			n.deliver(map[string]string{"/m": depot("a") + web("a")})
			app := n.apps["/m"]
			delete(app.Digests, "namespace/depot")
			app.Digests[keyed] = "edc3f98ea4e23de7" // as nodelet 0.6.0 has stored it
			app.Releases[0].Added, app.Releases[0].Removed = []string{keyed}, []string{"0123456789abcdef/namespace/depot"}
			n.restart()

			n.deliver(map[string]string{c.origin: c.manifest + web("a")})
			releases := n.Histories()[0].Releases
			require.Len(t, releases, 1+len(c.changed)+len(c.removed))
			require.Equal(t, []string{"namespace/depot"}, releases[0].Added)
			require.Empty(t, releases[0].Removed)
			var added apps.Release
			if len(releases) > 1 {
				added = releases[1]
			}
			require.Equal(t, [][]string{nil, c.changed, c.removed}, [][]string{added.Added, added.Changed, added.Removed})
		})
	}
}
