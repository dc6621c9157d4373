package cluster

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/node/volumes/csi"
	"nodelet.dev/nodelet/internal/test/fakeapi"
)

func TestStorageDistinguishesOutagesFromRejections(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		storage, key := NewStorage("edge"), types.NamespacedName{Namespace: "shop", Name: "data"}
		_, err := storage.Driver(s.Context(), "disks")
		require.ErrorIs(s, err, csi.ErrOffline)

		storage.Connect(s.source.client)
		_, _, err = storage.Claim(s.Context(), key)
		require.EqualError(s, err, "PersistentVolumeClaim shop/data not found")
		for fault, offline := range map[fakeapi.Fault]bool{
			{Hang: true}: true, {Drop: true}: true, {Code: http.StatusServiceUnavailable}: true, {Code: http.StatusUnauthorized}: true,
			{Code: http.StatusForbidden}: false,
		} {
			clearFault := s.api.Fail(fault)
			_, err := storage.Secret(s.Context(), key)
			require.Error(s, err)
			require.Equal(s, offline, errors.Is(err, csi.ErrOffline), "%+v: %v", fault, err)
			require.ErrorContains(s, err, "cannot read Secret "+key.String())
			clearFault()
		}
	})
}

func TestAwaitInUseIgnoresEarlierUpdates(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		storage := NewStorage("edge")
		storage.Connect(s.source.client)
		listed := &corev1.Node{Status: corev1.NodeStatus{VolumesInUse: []corev1.UniqueVolumeName{"v"}}}
		storage.SetNode(listed)
		require.ErrorIs(s, storage.AwaitInUse(s.Context(), "v"), csi.ErrOffline)

		update := func(node *corev1.Node) { result := <-storage.Flush; storage.SetNode(node); result <- nil }
		go update(&corev1.Node{})
		require.ErrorContains(s, storage.AwaitInUse(s.Context(), "v"), "did not list it")
		go update(listed)
		require.NoError(s, storage.AwaitInUse(s.Context(), "v"))
	})
}

func TestExpansionAddsNoPhaseForOldResizer(t *testing.T) {
	claim := &corev1.PersistentVolumeClaim{Status: corev1.PersistentVolumeClaimStatus{Conditions: []corev1.PersistentVolumeClaimCondition{
		{Type: corev1.PersistentVolumeClaimFileSystemResizePending}, {Type: corev1.PersistentVolumeClaimVolumeModifyingVolume},
	}}}
	size := resource.MustParse("2Gi")
	for _, step := range []csi.Expansion{csi.ExpansionStarted, csi.ExpansionFailed, csi.ExpansionInfeasible} {
		claim.Status = expansionStatus(claim, step, size, errors.New("no"), metav1.Now())
		require.Empty(t, claim.Status.AllocatedResourceStatuses)
	}
	require.Len(t, claim.Status.Conditions, 3)
	require.Equal(t, corev1.PersistentVolumeClaimStatus{
		Capacity:   corev1.ResourceList{corev1.ResourceStorage: size},
		Conditions: []corev1.PersistentVolumeClaimCondition{{Type: corev1.PersistentVolumeClaimVolumeModifyingVolume}},
	}, expansionStatus(claim, csi.ExpansionDone, size, nil, metav1.Now()))
}

func TestCSITokensAreCachedUntilTheyNearExpiry(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		storage := NewStorage("edge")
		storage.Connect(s.source.client)
		token := func(uid types.UID, audience string) string {
			p := &corev1.Pod{Namespace: "shop", UID: uid, Spec: corev1.PodSpec{ServiceAccountName: "web"}}
			status, err := storage.Token(s.Context(), p, storagev1.TokenRequest{Audience: audience})
			if err != nil {
				return err.Error()
			}
			return status.Token
		}
		require.Equal(s, "shop/web/cloud/1", token("a", "cloud"))
		require.Equal(s, "shop/web/vault/2", token("b", "vault"))
		for range 45 {
			require.Equal(s, "shop/web/vault/3", token("a", "vault"))
			time.Sleep(time.Minute)
		}
		require.Len(s, storage.tokens.tokens, 1, "unused tokens are dropped")
		time.Sleep(4 * time.Minute)
		require.Equal(s, "shop/web/vault/4", token("a", "vault"))

		s.api.Fail(fakeapi.Fault{Code: http.StatusServiceUnavailable})
		time.Sleep(55 * time.Minute)
		require.Equal(s, "shop/web/vault/4", token("a", "vault"))
		time.Sleep(5 * time.Minute)
		require.Contains(s, token("a", "vault"), "not reachable")
	})
}
