package node

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/images/local"
)

// TestPrintImages covers the image tables that the script tests cannot produce.
func TestPrintImages(t *testing.T) {
	id := "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	list := []local.Image{
		{ID: id, Digest: "sha256:d", Names: []string{"r.io:5000/a/web:1", "r.io:5000/a/web:2"}, SizeBytes: 12_345_678, Pinned: true, Archives: []string{"a.tar"}, UsedBy: []local.User{
			{Namespace: "shop", Pod: "web", Container: "main"}, {Namespace: "shop", Pod: "web", Container: "side"}, {Namespace: "shop", Pod: "db", Container: "main"}, {Namespace: "shop", Pod: "x"},
		}},
		{ID: id, Digest: "sha256:e", RepoDigests: []string{"r.io/b@sha256:e"}, SizeBytes: 999},
		{ID: id, Digest: "sha256:f", SizeBytes: 1_500_000_000},
	}
	var out bytes.Buffer
	require.NoError(t, printImages(&out, withPrepulls(list, nil), false))
	require.Equal(t, `IMAGE             TAG      IMAGE ID       SIZE       PINNED   USED BY
r.io:5000/a/web   1        0123456789ab   11.8 MiB   yes      shop/db, shop/web and 1 more
r.io:5000/a/web   2        0123456789ab   11.8 MiB   yes      shop/db, shop/web and 1 more
r.io/b            <none>   0123456789ab   999 B      no       <none>
<none>            <none>   0123456789ab   1.4 GiB    no       <none>
`, out.String())
	out.Reset()
	require.NoError(t, printImages(&out, withPrepulls(list[:1], nil), true))
	require.Contains(t, out.String(), "shop/db, shop/web, shop/x   sha256:d   a.tar\n")
	out.Reset()
	require.NoError(t, printImages(&out, nil, false))
	require.Equal(t, "no images\n", out.String())
	out.Reset()
	require.NoError(t, printImages(&out, withPrepulls(list[:2], []agentapi.PrepullState{
		{Image: "r.io:5000/a/web:2", State: "pulled"},
		{Image: "app:1", State: "failed", Message: "cannot pull image \"app:1\"", NextTry: time.Now().Add(40*time.Second + 400*time.Millisecond)},
		{Image: "app:2", State: "pulling"},
		{Image: "r.io/b@sha256:e", State: "failed", Message: "it is withdrawn"},
	}), false))
	require.Equal(t, `IMAGE             TAG      IMAGE ID       SIZE       PINNED   USED BY                        PREPULLED
r.io:5000/a/web   1        0123456789ab   11.8 MiB   yes      shop/db, shop/web and 1 more   yes
r.io:5000/a/web   2        0123456789ab   11.8 MiB   yes      shop/db, shop/web and 1 more   yes
r.io/b            <none>   0123456789ab   999 B      no       <none>                         failed

not prepulled: r.io/b@sha256:e: it is withdrawn
not prepulled: app:1: cannot pull image "app:1"; retrying in 40s
not prepulled: app:2: pulling
`, out.String())
}
