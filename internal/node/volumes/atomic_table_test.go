package volumes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/unshare"
)

// TestPayloadPathValidation covers the kubelet's path validation cases.
func TestPayloadPathValidation(t *testing.T) {
	long := strings.Repeat("a", nameMax)
	for path, wantErr := range map[string]string{
		"i/am/well/behaved.txt":                  "",
		"one.txt":                                "",
		".hidden":                                "",
		"...":                                    `cannot have a file at "..."`,
		"dir/..data":                             "",
		"dir/..hidden":                           "",
		"a..b/c..":                               "",
		long:                                     "",
		strings.Repeat("a/", pathMax/2-1) + "bc": "",
		strings.Repeat("a/", pathMax/2) + "b":    "the name is too long",
		long + "a":                               "the name is too long",
		"dir/" + long + "a":                      "the name is too long",
		"/dev/null":                              `cannot have a file at "/dev/null"`,
		"..sneaky.txt":                           `cannot have a file at "..sneaky.txt"`,
		dataLink:                                 "cannot have a file at",
		"..":                                     "cannot have a file at",
		".":                                      "cannot have a file at",
		"":                                       `cannot have a file at ""`,
		"hello/there/../../../../../../etc/passwd": "cannot have a file at",
		"hello/../etc/somethingbad":                "cannot have a file at",
		"../outside":                               "cannot have a file at",
		"dir//file":                                "cannot have a file at",
	} {
		err := payload{path: {}}.check()
		if wantErr == "" {
			require.NoError(t, err, path)
			continue
		}
		require.ErrorContains(t, err, wantErr, path)
	}
}

// TestWriterUpdates covers the kubelet's update cases, checking visible names and modes (INV-16).
func TestWriterUpdates(t *testing.T) {
	unshare.Require(t)
	f := func(data string) file { return file{data: []byte(data), mode: 0o644} }
	mode := func(data string, m os.FileMode) file { return file{data: []byte(data), mode: m} }
	pair := payload{"foo/bar.txt": f("foo"), "bar/zab.txt": f("bar")}
	deep := payload{"foo/bar.txt": f("foo"), "bar/1/2/sip.txt": f("sip"), "bar/1/2/3/4/5/6zab.txt": f("bar")}
	for _, tt := range []struct {
		name     string
		payloads []payload
		same     bool // the last update changes nothing
	}{
		{name: "empty payload", payloads: []payload{{}}},
		{name: "files", payloads: []payload{{"foo": f("foo"), "bar": f("bar")}}},
		{name: "modes", payloads: []payload{{"foo": mode("foo", 0o777), "bar": mode("bar", 0o400), "none": mode("", 0)}}},
		{name: "hidden files", payloads: []payload{{".foo": f("foo"), ".bar": mode("bar", 0o600)}}},
		{name: "directories", payloads: []payload{deep}},
		{name: "reserved names inside subdirectories", payloads: []payload{{".d/..data": f("x"), "d/..y/z": f("z")}}},
		{name: "binary content", payloads: []payload{{"b": f("\x00\xff\n\x00")}, {"b": f("\x00\xff\n\x01")}}},
		{name: "changed content", payloads: []payload{{"foo": f("foo"), "bar": f("bar")}, {"foo": f("foo2"), "bar": mode("bar2", 0o640)}}},
		{name: "changed mode only", payloads: []payload{{"foo": f("foo")}, {"foo": mode("foo", 0o400)}}},
		{name: "no change", payloads: []payload{{"foo": f("foo"), "bar": f("bar")}, {"foo": f("foo"), "bar": f("bar")}}, same: true},
		{name: "no change in nested files", payloads: []payload{pair, pair}, same: true},
		{name: "empty payload twice", payloads: []payload{{}, {}}, same: true},
		{name: "add an empty file", payloads: []payload{{"foo": f("foo")}, {"foo": f("foo"), "bar": f("")}}},
		{name: "add a file", payloads: []payload{pair, {"foo/bar.txt": f("foo"), "bar/zab.txt": f("bar"), "blu/zip.txt": f("zip")}}},
		{name: "add a deeply nested file", payloads: []payload{pair, {"foo/bar.txt": f("foo"), "bar/zab.txt": f("bar"), "blu/2/3/4/5/zip.txt": f("zip")}}},
		{name: "add a file to an existing directory", payloads: []payload{pair, {"foo/bar.txt": f("foo"), "bar/zab.txt": f("bar"), "bar/2/3/4/5/zip.txt": f("zip")}}},
		{name: "remove a file", payloads: []payload{pair, {"foo/bar.txt": f("foo")}}},
		{name: "remove a deeply nested file", payloads: []payload{{"foo.txt": f("foo"), "zip/1/2/3/4/bar.txt": f("bar")}, {"foo.txt": f("foo")}}},
		{name: "remove a file and keep its directory", payloads: []payload{deep, {"foo/bar.txt": f("foo"), "bar/1/2/sip.txt": f("sip")}}},
		{name: "remove all files", payloads: []payload{deep, {}}},
		{name: "replace a file with another path", payloads: []payload{{"foo/bar.txt": f("foo")}, {"bar/baz.txt": f("baz")}}},
		{name: "a directory instead of a file, and back", payloads: []payload{{"foo": f("file")}, {"foo/bar": f("below")}, {"foo": f("file")}}},
		{name: "consecutive updates", payloads: []payload{{"foo": f("1")}, {"foo": mode("2", 0o400)}, {"foo": mode("3", 0o600), "bar": f("3")}, {"bar": f("4")}, {}, {"foo": f("5")}}},
		{name: "revert", payloads: []payload{pair, {"foo/bar.txt": f("other")}, pair}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			d, err := openVolumeFS(dir)
			require.NoError(t, err)
			defer func() { require.NoError(t, d.Close()) }()
			w := atomicWriter{disk: d, now: time.Now}
			all := append([]payload{{}}, tt.payloads...)
			for i, want := range tt.payloads {
				before, _ := os.Readlink(filepath.Join(dir, dataLink))
				changed, err := w.write(t.Context(), want)
				require.NoError(t, err)
				unchanged := tt.same && i == len(tt.payloads)-1
				require.Equal(t, !unchanged, changed)
				now, err := os.Readlink(filepath.Join(dir, dataLink))
				require.NoError(t, err)
				require.Equal(t, unchanged, before == now, "..data changes only with the content, because applications watch it")
				require.Equal(t, render(want, nil), read(t, dir, all...))
				requireNoLeftovers(t, dir, want)
				for _, name := range want.entries(".") {
					target, err := os.Readlink(filepath.Join(dir, name))
					require.NoError(t, err)
					require.Equal(t, filepath.Join(dataLink, name), target)
				}
			}
		})
	}
}

// Symlinks missing after a crash are created even if the content is current.
func TestMissingSymlinksAreRestored(t *testing.T) {
	unshare.Require(t)
	dir := t.TempDir()
	d, err := openVolumeFS(dir)
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Close()) }()
	w, want := atomicWriter{disk: d, now: time.Now}, payload{"foo": {data: []byte("x"), mode: 0o644}, "d/bar": {mode: 0o644}}
	_, err = w.write(t.Context(), want)
	require.NoError(t, err)
	require.NoError(t, os.Remove(filepath.Join(dir, "foo")))
	require.NoError(t, os.Remove(filepath.Join(dir, "d")))
	changed, err := w.write(t.Context(), want)
	require.NoError(t, err)
	require.False(t, changed)
	require.Equal(t, render(want, nil), read(t, dir, want))
	requireNoLeftovers(t, dir, want)
}
