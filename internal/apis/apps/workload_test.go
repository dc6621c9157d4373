package apps_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
)

func statefulSet(replicas int32, claims ...string) *appsv1.StatefulSet {
	s := &appsv1.StatefulSet{Namespace: "shop", Name: "db"}
	s.Spec.Replicas = &replicas
	s.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{"app": "db"}}
	for _, name := range claims {
		s.Spec.VolumeClaimTemplates = append(s.Spec.VolumeClaimTemplates, corev1.PersistentVolumeClaim{Name: name})
	}
	return s
}

func TestClaimsAreNamedByOrdinal(t *testing.T) {
	names := func(s *appsv1.StatefulSet) (out []string) {
		for _, c := range apps.Claims(s) {
			out = append(out, c.Namespace+"/"+c.Name)
		}
		return out
	}
	s := statefulSet(2, "data", "wal")
	require.Equal(t, []string{"shop/data-db-0", "shop/wal-db-0", "shop/data-db-1", "shop/wal-db-1"}, names(s))
	s.Spec.Ordinals = &appsv1.StatefulSetOrdinals{Start: 5}
	require.Equal(t, []string{"shop/data-db-5", "shop/wal-db-5", "shop/data-db-6", "shop/wal-db-6"}, names(s))
	require.Empty(t, names(statefulSet(0, "data")))
}

func TestClaimsGetSelectorLabelsWithoutChangingTemplate(t *testing.T) {
	s := statefulSet(1, "data")
	s.Spec.VolumeClaimTemplates[0].Labels = map[string]string{"app": "other", "tier": "fast"}
	before := s.DeepCopy()
	require.Equal(t, map[string]string{"app": "db", "tier": "fast"}, apps.Claims(s)[0].Labels)
	require.Equal(t, before, s)
}

func TestKeyOmitsDefaultNamespace(t *testing.T) {
	key := apps.KeyOf(statefulSet(1))
	require.Equal(t, "shop/statefulset/db", key.String())
	key.Namespace = "default"
	require.Equal(t, "statefulset/db", key.String())
}

func TestKeyRoundTrips(t *testing.T) {
	for _, kind := range apps.Kinds() {
		for _, namespace := range []string{"default", "shop", "job"} { // a namespace may be named like a kind
			key := apps.Key{Kind: kind, Namespace: namespace, Name: "deployment"}
			require.Equal(t, key, apps.ParseKey(key.String()))
		}
	}
	require.Zero(t, apps.ParseKey("service/web"))
}

func FuzzParseKey(f *testing.F) {
	for _, seed := range []string{"", "job", "job/a", "shop/job/a"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		key := apps.ParseKey(text)
		require.Equal(t, key, apps.ParseKey(key.String()))
	})
}
