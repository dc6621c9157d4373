package lifecycle

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

func TestFSGroupPolicy(t *testing.T) {
	for _, c := range []struct {
		policy       storagev1.FSGroupPolicy
		fsType       string
		access       corev1.PersistentVolumeAccessMode
		inline, want bool
	}{
		{fsType: "ext4", access: corev1.ReadWriteOnce, want: true},
		{fsType: "ext4", access: corev1.ReadWriteOncePod, want: true},
		{fsType: "ext4", inline: true, want: true},
		{fsType: "ext4", access: corev1.ReadWriteMany},
		{access: corev1.ReadWriteOnce},
		{policy: storagev1.FileFSGroupPolicy, access: corev1.ReadWriteMany, want: true},
		{policy: storagev1.NoneFSGroupPolicy, fsType: "ext4", access: corev1.ReadWriteOnce},
	} {
		u := Publication{Inline: c.inline, Spec: Spec{FSGroup: new(int64(1)), AccessModes: []corev1.PersistentVolumeAccessMode{c.access}}}
		u.Spec.CSI.FSType = c.fsType
		if c.policy != "" {
			u.Spec.Driver.FSGroupPolicy = &c.policy
		}
		require.Equal(t, c.want, u.NeedsFSGroupChange(Capabilities{}), "%+v", c)
	}
}

func TestExpansion(t *testing.T) {
	size := func(n int64) corev1.ResourceList {
		return corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(n, resource.DecimalSI)}
	}
	for name, c := range map[string]struct {
		status                       corev1.ClaimResourceStatus
		current, allocated, pv, want int64
		shared, unneeded, report     bool
	}{
		"unchanged":                   {current: 1, pv: 1, shared: true},
		"pending":                     {status: corev1.PersistentVolumeClaimNodeResizePending, current: 1, allocated: 2, pv: 3, want: 2, report: true},
		"interrupted":                 {status: corev1.PersistentVolumeClaimNodeResizeInProgress, current: 1, pv: 3, want: 3, report: true},
		"controller is working":       {status: corev1.PersistentVolumeClaimControllerResizeInProgress, current: 1, allocated: 2, pv: 2},
		"infeasible":                  {status: corev1.PersistentVolumeClaimNodeResizeInfeasible, current: 1, allocated: 2, pv: 2},
		"older resizer":               {current: 1, pv: 2, want: 2, report: true},
		"done":                        {current: 2, allocated: 2, pv: 2},
		"done by another node":        {current: 2, allocated: 2, pv: 2, shared: true, want: 2},
		"node expansion not required": {current: 2, allocated: 2, pv: 2, shared: true, unneeded: true},
	} {
		var claim corev1.PersistentVolumeClaim
		claim.Status.Capacity = size(c.current)
		claim.Status.AllocatedResourceStatuses = map[corev1.ResourceName]corev1.ClaimResourceStatus{corev1.ResourceStorage: c.status}
		if c.allocated > 0 {
			claim.Status.AllocatedResources = size(c.allocated)
		}
		if c.shared {
			claim.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany}
		}
		if c.unneeded {
			claim.Annotations = map[string]string{noNodeExpansion: "true"}
		}
		got, report := Expansion(&claim, &corev1.PersistentVolume{Spec: corev1.PersistentVolumeSpec{Capacity: size(c.pv)}}, 1)
		require.Equal(t, c.want, got.Value(), name)
		require.Equal(t, c.report, report, name)
	}
}
