package local

import (
	"errors"
	"io/fs"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	core "github.com/containerd/containerd/v2/core/images"
	"github.com/stretchr/testify/require"
)

func digestOf(c string) string { return "sha256:" + strings.Repeat(c, 64) }

func TestResolve(t *testing.T) {
	list := []Image{
		{ID: digestOf("a"), Names: []string{"docker.io/library/busybox:latest", "docker.io/library/busybox:1.36"}},
		{ID: digestOf("b"), Names: []string{"docker.io/team/web:2"}, RepoDigests: []string{"docker.io/team/web@" + digestOf("c")}},
		{ID: "sha256:" + strings.Repeat("d", 20) + strings.Repeat("1", 44), Names: []string{"registry.example.com:5000/shop/web:1"}},
		{ID: "sha256:" + strings.Repeat("d", 20) + strings.Repeat("2", 44), Names: []string{"docker.io/library/cafe:latest"}},
	}
	for _, test := range []struct {
		nameOrID string
		want     int // index, or -1
		name     string
		err      string
	}{
		{"busybox", 0, "docker.io/library/busybox:latest", ""},
		{"busybox:1.36", 0, "docker.io/library/busybox:1.36", ""},
		{"docker.io/library/busybox", 0, "docker.io/library/busybox:latest", ""},
		{"team/web:2", 1, "docker.io/team/web:2", ""},
		{"team/web@" + digestOf("c"), 1, "docker.io/team/web@" + digestOf("c"), ""},
		{"registry.example.com:5000/shop/web:1", 2, "registry.example.com:5000/shop/web:1", ""},
		{strings.Repeat("a", 12), 0, "", ""},
		{digestOf("a"), 0, "", ""},
		{strings.Repeat("d", 20) + "1", 2, "", ""},
		{"cafe", 3, "docker.io/library/cafe:latest", ""},
		{strings.Repeat("d", 12), -1, "", "cannot choose an image: 2 have an ID that begins with"},
		{"aaaa", -1, "", `cannot find image "aaaa": give at least 12 characters of an ID; did you mean aaaaaaaaaaaa?`},
		{strings.Repeat("e", 12), -1, "", "cannot find image"},
		{"busybox:2", -1, "", `cannot find image "busybox:2" on this machine; did you mean busybox:1.36 or busybox:latest?`},
		{"busibox", -1, "", `did you mean busybox:latest?`},
		{"registry.example.com/shop/web:1", -1, "", "did you mean registry.example.com:5000/shop/web:1 or team/web:2?"},
		{"nothing/like:it", -1, "", `cannot find image "nothing/like:it" on this machine`},
		{"Not//valid", -1, "", "the name is not valid"},
	} {
		image, name, err := resolve(list, test.nameOrID)
		if test.want < 0 {
			require.ErrorContains(t, err, test.err, test.nameOrID)
			continue
		}
		require.NoError(t, err, test.nameOrID)
		require.Equal(t, list[test.want].ID, image.ID, test.nameOrID)
		require.Equal(t, test.name, name, test.nameOrID)
	}
	_, _, err := resolve(list, "nothing/like:it")
	require.NotContains(t, err.Error(), "did you mean")
}

func TestRecordsToDelete(t *testing.T) {
	image := func(names ...string) *Image {
		i := &Image{ID: digestOf("a")}
		for _, n := range names {
			i.records = append(i.records, core.Image{Name: n})
		}
		return i
	}
	web := "r.io/web@" + digestOf("b")
	other := "r.io/other@" + digestOf("b")
	for _, test := range []struct {
		image    *Image
		name     string
		toDelete []string
		gone     bool
	}{
		{image("r.io/web:1", web, digestOf("a")), "r.io/web:1", []string{"r.io/web:1", web, digestOf("a")}, true},
		{image("r.io/web:1", "r.io/web:2", web, digestOf("a")), "r.io/web:1", []string{"r.io/web:1"}, false},
		{image("r.io/web:1", web, other, digestOf("a")), "r.io/web:1", []string{"r.io/web:1", web}, false},
		{image("r.io/web:1", web, digestOf("a")), web, []string{web}, false},
		{image(web, digestOf("a")), web, []string{web, digestOf("a")}, true},
		{image("r.io/web:1", other, digestOf("a")), "", []string{"r.io/web:1", other, digestOf("a")}, true},
		{image("r.io/web:1"), "r.io/web:1", []string{"r.io/web:1"}, true},
	} {
		toDelete, gone := test.image.recordsToDelete(test.name)
		require.Equal(t, test.toDelete, toDelete)
		require.Equal(t, test.gone, gone)
	}
}

// TestConnectFaults checks that each error includes advice.
func TestConnectFaults(t *testing.T) {
	dir := t.TempDir()
	_, err := Connect(t.Context(), "unix://"+dir+"/none.sock")
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.EqualError(t, err, "cannot reach containerd: no socket at "+dir+"/none.sock; start it: systemctl start containerd, or name the socket with --runtime-endpoint")
	var unavailable *UnavailableError
	require.ErrorAs(t, err, &unavailable)

	staleSocket := filepath.Join(dir, "left.sock")
	listener, err := new(net.ListenConfig).Listen(t.Context(), "unix", staleSocket)
	require.NoError(t, err)
	listener.(*net.UnixListener).SetUnlinkOnClose(false)
	require.NoError(t, listener.Close())
	_, err = Connect(t.Context(), staleSocket)
	require.ErrorIs(t, err, syscall.ECONNREFUSED)
	require.ErrorContains(t, err, "connection refused at "+staleSocket)

	_, err = Connect(t.Context(), "tcp://127.0.0.1:1")
	require.EqualError(t, err, `cannot reach containerd at "tcp://127.0.0.1:1": only unix sockets are supported`)
}

// TestImportFailed covers errors that are hard to provoke on a real containerd.
func TestImportFailed(t *testing.T) {
	full := importFailed(errors.New("failed to ingest x: write /var/lib: no space left on device"), &trackedReader{})
	require.ErrorContains(t, full, "containerd's disk is full; free some space, such as with nodelet images rm")
	var bad *ArchiveError
	require.False(t, errors.As(full, &bad), "it must be retried")
	unavailable := importFailed(&UnavailableError{Endpoint: "x", Err: errors.New("gone")}, &trackedReader{})
	require.ErrorContains(t, unavailable, "containerd became unavailable")
	require.True(t, isUnavailable(unavailable))
	other := importFailed(errors.New("boom"), &trackedReader{})
	require.EqualError(t, other, "cannot import: boom")
}
