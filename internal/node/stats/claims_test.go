package stats

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/node/volumes"
)

type fakeClaims map[string]volumes.MountedClaim

func (m fakeClaims) ClusterClaims(*corev1.Pod) map[string]volumes.MountedClaim { return m }

func (fakeClaims) CSIStats(*corev1.Pod) []statsapi.VolumeStats { return nil }

func TestBrokenClaimsDoNotHideOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, err := New(Options{Volumes: fakeClaims{"nfs": {Path: "/hangs"}, "gone": {Path: "/gone"}, "data": {Name: "records", Path: "/disk"}}})
		require.NoError(t, err)
		var blocked atomic.Int32
		p.claimStats.statfs = func(path string, st *unix.Statfs_t) error {
			switch path {
			case "/hangs":
				blocked.Add(1)
				<-t.Context().Done()
			case "/gone":
				return unix.ENOENT
			}
			*st = unix.Statfs_t{Frsize: 10, Blocks: 100, Bfree: 70, Bavail: 65, Files: 20, Ffree: 15}
			return nil
		}
		pods := []corev1.Pod{{
			Namespace: "shop", UID: "1",
			Spec: corev1.PodSpec{Volumes: []corev1.Volume{{Name: "nfs"}, {Name: "gone"}, {Name: "tmp"}, {Name: "data"}}},
		}}
		for range 5 {
			began := time.Now()
			got := p.Claims(t.Context(), pods)["1"]
			require.Equal(t, claimsTimeout, time.Since(began))
			require.Len(t, got, 1)
			v := got[0]
			require.Equal(t, &statsapi.PVCReference{Namespace: "shop", Name: "records"}, v.PVCRef)
			require.Equal(t, []uint64{1000, 650, 300, 5}, []uint64{*v.CapacityBytes, *v.AvailableBytes, *v.UsedBytes, *v.InodesUsed})
		}
		require.EqualValues(t, 1, blocked.Load(), "scrapes do not pile up")
	})
}

type fakeCSIStats []statsapi.VolumeStats

func (fakeCSIStats) ClusterClaims(*corev1.Pod) map[string]volumes.MountedClaim { return nil }

func (p fakeCSIStats) CSIStats(*corev1.Pod) []statsapi.VolumeStats { return slices.Clone(p) }

func TestInlineVolumesAreInSummaryButNotInClaims(t *testing.T) {
	inline, claim := statsapi.VolumeStats{Name: "inline"}, statsapi.VolumeStats{Name: "data", PVCRef: &statsapi.PVCReference{Name: "db"}}
	p := &Provider{Volumes: fakeCSIStats{inline, claim}}
	pods := []corev1.Pod{{UID: "1"}}
	require.Equal(t, []statsapi.VolumeStats{inline, claim}, p.clusterVolumes(t.Context(), pods)["1"])
	require.Equal(t, []statsapi.VolumeStats{claim}, p.Claims(t.Context(), pods)["1"])
}
