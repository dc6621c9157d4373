package pod_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

func TestSidecarRevisionText(t *testing.T) {
	for text, want := range map[string]pod.SidecarRevision{
		"":                   {},
		"mesh-1":             {Name: "mesh-1"},
		"mesh-1@log=a,net=b": {Name: "mesh-1", ConfigHashes: pod.ConfigHashes{"net": "b", "log": "a"}},
	} {
		var got pod.SidecarRevision
		require.NoError(t, got.UnmarshalText([]byte(text)))
		require.Equal(t, want, got)
		written, err := want.MarshalText()
		require.NoError(t, err)
		require.Equal(t, text, string(written))
	}
	require.ErrorContains(t, new(pod.SidecarRevision).UnmarshalText([]byte("mesh-1@log")), `"log" is not CONTAINER=HASH`)
}

func TestWithConfigHashes(t *testing.T) {
	before := pod.SidecarRevision{Name: "mesh-1", ConfigHashes: pod.ConfigHashes{"log": "a", "net": "b"}}
	after := before.WithConfigHashes(pod.ConfigHashes{"log": "", "dns": "c"})
	require.Equal(t, pod.ConfigHashes{"dns": "c", "net": "b"}, after.ConfigHashes)
	require.Equal(t, pod.ConfigHashes{"log": "a", "net": "b"}, before.ConfigHashes, "copies share the map")
	require.False(t, after.Equal(before))
	require.Equal(t, before.WithoutConfigHashes(), before.WithConfigHashes(pod.ConfigHashes{"log": "", "net": ""}))
}

func FuzzSidecarRevisionText(f *testing.F) {
	f.Add("mesh-1@log=a,net=b")
	f.Add("a@=,@==")
	f.Fuzz(func(t *testing.T, text string) {
		var first, second pod.SidecarRevision
		if first.UnmarshalText([]byte(text)) != nil {
			return
		}
		written, err := first.MarshalText()
		require.NoError(t, err)
		require.NoError(t, second.UnmarshalText(written))
		require.Equal(t, first, second)
	})
}
