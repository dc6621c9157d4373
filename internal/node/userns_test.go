package node

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/pod"
)

// fakeMetaStore is a store that may be full.
type fakeMetaStore struct {
	value   []byte
	full    bool
	corrupt bool
}

func (d *fakeMetaStore) Meta(string) ([]byte, error) {
	if d.corrupt {
		return nil, errors.New("it is damaged")
	}
	return d.value, nil
}

func (d *fakeMetaStore) PutMeta(_ string, value []byte) error {
	if d.full {
		return errors.New("no space left on device")
	}
	d.value = value
	return nil
}

func podOf(uid string) *corev1.Pod {
	return &corev1.Pod{Namespace: "n", Name: uid, UID: types.UID(uid)}
}

// openRanges writes the subuid and subgid files and loads the stored ranges.
func openRanges(t *testing.T, d *fakeMetaStore, subUID, subGID string) *UserRanges {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "subuid"), []byte(subUID), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "subgid"), []byte(subGID), 0o600))
	return loadUserRanges(d, filepath.Join(dir, "subuid"), filepath.Join(dir, "subgid"))
}

func allocate(t *testing.T, r *UserRanges, uid string) uint32 {
	t.Helper()
	allocated, err := r.Range(podOf(uid))
	require.NoError(t, err)
	require.Equal(t, uint32(65536), allocated.Length)
	return allocated.First
}

func TestRangesPersistUntilReleased(t *testing.T) {
	d := &fakeMetaStore{}
	r := openRanges(t, d, "", "")
	require.Equal(t, uint32(1<<16), allocate(t, r, "a"))
	require.Equal(t, uint32(2<<16), allocate(t, r, "b"))
	require.Equal(t, uint32(1<<16), allocate(t, r, "a"), "a pod keeps its range")

	r = openRanges(t, d, "", "") // agent restart
	require.Equal(t, uint32(2<<16), allocate(t, r, "b"))
	require.Equal(t, uint32(3<<16), allocate(t, r, "c"))
	r.Release("a")
	r.Release("nobody")
	require.Equal(t, uint32(1<<16), allocate(t, r, "d"), "a released range is reused")

	d.full = true
	_, err := r.Range(podOf("e"))
	require.EqualError(t, err, "cannot map the users of pod n/e: no space left on device")
	require.Equal(t, reasonUserNamespace, pod.ReasonOf(err, ""))
	d.full = false
	require.Equal(t, uint32(4<<16), allocate(t, r, "e"), "a failed write allocates nothing")
	for _, uid := range []types.UID{"b", "c", "d", "e"} {
		r.Release(uid)
	}
	require.Nil(t, d.value, "nothing is left behind")
}

func TestReconcileRanges(t *testing.T) {
	d := &fakeMetaStore{}
	r := openRanges(t, d, "", "")
	allocate(t, r, "gone")
	allocate(t, r, "checkpointed")
	statusWithIDRange := func(first uint32) pod.Observation {
		return pod.Observation{Sandboxes: []pod.Sandbox{{Users: pod.IDRange{First: first, Length: 1 << 16}}}}
	}
	r.Reconcile(map[types.UID]pod.Observation{"runs": statusWithIDRange(7 << 16), "plain": {Sandboxes: []pod.Sandbox{{}}}},
		func(uid types.UID) bool { return uid == "checkpointed" })
	require.Equal(t, uint32(7<<16), allocate(t, r, "runs"), "the sandbox's range takes precedence")
	require.Equal(t, uint32(1<<16), allocate(t, r, "new"), "the range of a removed pod is freed")
	require.Equal(t, uint32(2<<16), allocate(t, r, "checkpointed"))

	d.corrupt = true
	r = openRanges(t, d, "", "")
	_, err := r.Range(podOf("runs"))
	require.EqualError(t, err, "cannot map the users of pod n/runs: cannot load userns from the state file: it is damaged")
	r.Reconcile(map[types.UID]pod.Observation{"runs": statusWithIDRange(1 << 16)}, func(types.UID) bool { return false })
	require.Equal(t, uint32(2<<16), allocate(t, r, "new"), "ranges are recovered from the runtime")
}

func TestSubordinateIDFiles(t *testing.T) {
	for name, tc := range map[string]struct {
		subUID, subGID string
		first          uint32
		wantErr        string
	}{
		"no subordinate IDs":      {first: 1 << 16},
		"subordinate UIDs in use": {subUID: "alice:100000:65536\nbob:165536:65536\n", subGID: "alice:100000:65536\n", first: 4 << 16},
		"subordinate GIDs in use": {subGID: "alice:65536:1\n", first: 2 << 16},
		"range for nodelet":       {subUID: "alice:524288:65536\nnodelet:524288:131072\n", subGID: "nodelet:524288:131072\n", first: 524288},
		"two nodelet ranges":      {subUID: "nodelet:65536:65536\nnodelet:524288:65536\n", subGID: "nodelet:65536:65536\n", wantErr: "user nodelet must have a single, identical range in "},
		"UID and GID mismatch":    {subUID: "nodelet:65536:65536\n", wantErr: "user nodelet must have a single, identical range in "},
		"unaligned start":         {subUID: "nodelet:100000:65536\n", subGID: "nodelet:100000:65536\n", wantErr: "nonzero multiples of 65536, but is 100000-165535"},
		"unaligned length":        {subUID: "nodelet:65536:1000\n", subGID: "nodelet:65536:1000\n", wantErr: "nonzero multiples of 65536, but is 65536-66535"},
	} {
		t.Run(name, func(t *testing.T) {
			allocated, err := openRanges(t, &fakeMetaStore{}, tc.subUID, tc.subGID).Range(podOf("a"))
			if tc.wantErr != "" {
				require.ErrorContains(t, err, tc.wantErr)
				return
			}
			require.NoError(t, err)
			require.Equal(t, tc.first, allocated.First)
		})
	}
	r := openRanges(t, &fakeMetaStore{}, "nodelet:524288:131072\n", "nodelet:524288:131072\n")
	allocate(t, r, "a")
	allocate(t, r, "b")
	_, err := r.Range(podOf("c"))
	require.EqualError(t, err, "cannot map the users of pod n/c: all IDs in 524288-655359 are allocated to other pods or host users")
}

// TestRangesNeverOverlap checks that ranges never overlap across pod churn and agent restarts.
func TestRangesNeverOverlap(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		d := &fakeMetaStore{}
		none := filepath.Join(dir, "none")
		r := loadUserRanges(d, none, none)
		held := map[types.UID]pod.IDRange{}
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			uid := strconv.Itoa(rapid.IntRange(0, 8).Draw(t, "pod"))
			d.full = rapid.IntRange(0, 5).Draw(t, "disk") == 0
			switch rapid.IntRange(0, 3).Draw(t, "operation") {
			case 0:
				r.Release(types.UID(uid))
				delete(held, types.UID(uid))
			case 1:
				r = loadUserRanges(d, none, none)
			default:
				allocated, err := r.Range(podOf(uid))
				if err != nil {
					require.True(t, d.full)
					continue
				}
				for other, otherRange := range held {
					require.Equal(t, types.UID(uid) == other, allocated.Overlaps(otherRange), "%s and %s", uid, other)
				}
				held[types.UID(uid)] = allocated
			}
		}
	})
}
