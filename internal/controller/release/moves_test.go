package release

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
)

func TestRenamedFileContinuesItsApplication(t *testing.T) {
	n := newNode()
	require.Empty(t, n.deliver(map[string]string{"/shop.yaml": chart("a")}))
	require.Empty(t, n.deliver(map[string]string{"/store.app.yaml": chart("a")}))
	n.deliver(nil)
	require.Equal(t, "job/backup@2", n.deliver(map[string]string{"/shop.yml": chart("b")}))
	histories := n.Histories()
	require.Len(t, histories, 1)
	require.Equal(t, "shop", histories[0].Name)
	require.Len(t, histories[0].Releases, 2)
}

func TestMovingObjectsRunsNoHook(t *testing.T) {
	const service = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80}]}}"
	n, worker := newNode(), strings.Replace(web("a"), "name: web", "name: worker", 1)
	n.deliver(map[string]string{"/shop": chart("a") + service, "/worker": worker})
	require.Empty(t, n.deliver(map[string]string{"/net": service, "/web": chart("a") + worker}))
	require.Len(t, n.Histories()[1].Releases, 2, "the history follows the workload")
}

func TestFileThatComesBackOrIsRenamedIsAnUpgrade(t *testing.T) {
	for _, c := range []struct {
		origin string
		hasGap bool
	}{{"/m", true}, {"/new", true}, {"/new", false}} {
		n := newNode()
		n.deliver(map[string]string{"/m": seeded("a") + secret("db", keep, "a")})
		if c.hasGap {
			n.deliver(nil)
			require.Empty(t, contents(&n.inForce))
		}
		require.Equal(t, "secret/key@0 job/seed-a@0", n.deliver(map[string]string{c.origin: seeded("b")}))
		require.Equal(t, c.origin+":db=a "+c.origin+":key=a", n.secrets())
	}
}

func TestKeptObjectMovesToAnotherFile(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": web("a") + secret("db", keep, "a")})
	n.deliver(map[string]string{"/m": web("a")})
	require.Equal(t, "/m:db=a", n.secrets())
	set := n.sources[objects.FileSource].declared // the first file does not change
	put(&set, source.Parse("/other", []byte(secret("db", "", "b"))).Objects[0])
	n.inForce = n.Accept(set, time.Unix(1, 0))[0]
	require.Equal(t, "/other:db=b", n.secrets())
	n.deliver(map[string]string{"/m": web("a")})
	require.Empty(t, n.secrets())
}
