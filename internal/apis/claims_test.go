package apis

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/support"
)

// Requests that a local directory cannot satisfy are reported.
func TestClaimsOfAnyClass(t *testing.T) {
	warnings := func(spec string) []string {
		documents, errs := decodeAll([]byte("apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: data}\nspec: {" + spec + "}\n"))
		require.Empty(t, errs)
		require.Empty(t, ValidateObject(DefaultObject(documents[0].Object)))
		return support.NoEffectMessages(documents[0].Object)
	}
	const size = "spec.resources.limits has no effect: the size is not enforced, and only selects a PersistentVolume"
	require.Empty(t, warnings("accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}"))
	require.Equal(t, []string{size},
		warnings("accessModes: [ReadWriteOncePod], resources: {requests: {storage: 1Gi}, limits: {storage: 1Gi}}, storageClassName: longhorn"))
}

func TestSizeOfClaimTemplateGetsNoNote(t *testing.T) {
	const spec = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}"
	documents, errs := decodeAll([]byte(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {
  volumeClaimTemplates: [{metadata: {name: data}, ` + spec + `}],
  template: {spec: {volumes: [{name: scratch, ephemeral: {volumeClaimTemplate: {` + spec + `}}}]}}}}`))
	require.Empty(t, errs)
	require.Empty(t, support.NoEffectMessages(documents[0].Object))
}

// Claims are validated as by the API server and get the local storage class. Unsupported fields are rejected.
func TestClaims(t *testing.T) {
	const plain = "accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}"
	tests := []struct {
		name, spec string
		want       []string
	}{
		{name: "plain", spec: plain},
		{name: "local class", spec: plain + ", storageClassName: nodelet.dev/local, volumeMode: Filesystem"},
		{name: "another class", spec: plain + ", storageClassName: fast"},
		{name: "no class at all", spec: plain + `, storageClassName: ""`},
		{name: "volumeName and selector", spec: plain + ", volumeName: pv1, selector: {matchLabels: {a: b}}"},
		{name: "data source", spec: plain + ", dataSource: {kind: PersistentVolumeClaim, name: x}", want: []string{"spec.dataSource"}},
		{name: "block", spec: plain + ", volumeMode: Block", want: []string{"spec.volumeMode"}},
		{name: "ReadWriteOncePod", spec: "accessModes: [ReadWriteOncePod], resources: {requests: {storage: 1Gi}}"},
		{name: "no size", spec: "accessModes: [ReadWriteOnce]", want: []string{"spec.resources[storage]"}},
		{name: "no mode", spec: "resources: {requests: {storage: 1Gi}}", want: []string{"spec.accessModes"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			documents, errs := decodeAll([]byte("apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: data}\nspec: {" + tt.spec + "}\n"))
			require.Empty(t, errs)
			claim := as[*corev1.PersistentVolumeClaim](t, DefaultObject(documents[0].Object))
			require.Equal(t, "default", claim.Namespace)
			var got []string
			for _, e := range ValidateObject(claim) {
				got = append(got, e.Field)
			}
			require.Equal(t, tt.want, got)
		})
	}
}
