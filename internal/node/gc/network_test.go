package gc

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// TestNetworkState: only damaged and ownerless files of an earlier boot are removed, even if the
// clock was wrong when they were written.
func TestNetworkState(t *testing.T) {
	now := pod.Timestamp{Wall: time.Now(), Boot: time.Hour, BootID: "second"}
	const old, recent = 2 * time.Hour, time.Minute
	files := map[string]struct {
		age         time.Duration
		text        string
		wantRemoved bool
	}{
		"results/bridge-dead-eth0":           {old, "", true},
		"results/cni-loopback-dead-lo":       {recent, "{\x00", true}, // the clock was behind when the power failed
		"results/bridge-dead-eth1":           {old, "{}", false},
		"results/bridge-live-eth0":           {old, "{}", false}, // the clock was set since
		"results/bridge-foreign-eth0":        {old, "{}", false},
		"results/bridge-unknown-eth0":        {old, "{}", true},
		"results/bridge-creating-eth0":       {recent, "", false},
		"results/podman-other-eth0":          {old, "{}", false},
		"results/something":                  {old, "", false},
		"networks/bridge/10.88.0.2":          {old, "dead\r\neth0", false},
		"networks/bridge/10.88.0.3":          {old, "", true},
		"networks/bridge/10.88.0.4":          {old, "unknown\r\neth0", true},
		"networks/bridge/10.88.0.5":          {old, "live\r\neth0", false},
		"networks/bridge/10.88.0.6":          {recent, "", false}, // being allocated
		"networks/bridge/fd00::2":            {old, "dead\neth0", false},
		"networks/bridge/last_reserved_ip.0": {old, "10.88.0.6", false},
		"networks/bridge/lock":               {old, "", false},
		"networks/podman/10.89.0.2":          {old, "", false},
	}
	n := NetworkStateOf(map[types.UID]pod.Observation{
		"a": {Sandboxes: []pod.Sandbox{{ID: "live", Ready: true}, {ID: "dead", EarlierBoot: true}}},
	}, []string{"foreign"}, nil, now)
	require.Equal(t, CNIDir, n.Dir)
	n.Dir = t.TempDir()
	for name, f := range files {
		path := filepath.Join(n.Dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(f.text), 0o600))
		at := now.Wall.Add(-f.age)
		require.NoError(t, os.Chtimes(path, at, at))
	}
	removed, empty, err := n.Clear()
	require.NoError(t, err)
	require.Equal(t, []int{5, 2}, []int{removed, empty})
	for _, name := range slices.Sorted(maps.Keys(files)) {
		_, err := os.Lstat(filepath.Join(n.Dir, name))
		require.Equal(t, files[name].wantRemoved, os.IsNotExist(err), name)
	}
	removed, _, err = n.Clear()
	require.NoError(t, err)
	require.Zero(t, removed)

	// The power failed before the runtime had recorded any sandbox on the network.
	path := filepath.Join(n.Dir, "networks/podman/10.89.0.2")
	n.Networks = []string{"podman"}
	removed, empty, err = n.Clear()
	require.NoError(t, err)
	require.Equal(t, []int{2, 1}, []int{removed, empty})
	require.NoFileExists(t, path)

	n.Dir = filepath.Join(n.Dir, "none")
	removed, _, err = n.Clear()
	require.NoError(t, err, "a missing CNI directory is not an error")
	require.Zero(t, removed)
}
