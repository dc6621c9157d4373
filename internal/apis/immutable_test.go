package apis

import (
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"
)

func TestValidateUpdate(t *testing.T) {
	configMap := func(immutable *bool, value string) *corev1.ConfigMap {
		return &corev1.ConfigMap{Immutable: immutable, Data: map[string]string{"k": value}}
	}
	secret := func(immutable *bool, kind corev1.SecretType) *corev1.Secret {
		return &corev1.Secret{Immutable: immutable, Type: kind, Data: map[string][]byte{"k": nil}}
	}
	labelled := configMap(new(true), "1")
	labelled.ObjectMeta = metav1.ObjectMeta{Labels: map[string]string{"a": "b"}}
	tests := []struct {
		name          string
		before, after runtime.Object
		want          []string
	}{
		{name: "not immutable", before: configMap(nil, "1"), after: configMap(nil, "2")},
		{name: "becomes immutable", before: configMap(new(false), "1"), after: configMap(new(true), "2")},
		{name: "unchanged", before: configMap(new(true), "1"), after: configMap(new(true), "1")},
		{name: "labels", before: configMap(new(true), "1"), after: labelled},
		{name: "data", before: configMap(new(true), "1"), after: configMap(new(true), "2"), want: []string{"data"}},
		{name: "data and immutable flag", before: configMap(new(true), "1"), after: configMap(nil, "2"), want: []string{"immutable", "data"}},
		{name: "binary data", before: configMap(new(true), "1"), after: &corev1.ConfigMap{Immutable: new(true), Data: map[string]string{"k": "1"}, BinaryData: map[string][]byte{"b": {1}}}, want: []string{"binaryData"}},
		{name: "secret", before: secret(new(true), "a/b"), after: secret(new(true), "a/c"), want: []string{"type"}},
		{name: "mutable secret", before: secret(nil, "a/b"), after: secret(nil, "a/c")},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var got []string
			for _, e := range ValidateUpdate(tt.before, tt.after) {
				got = append(got, e.Field)
			}
			require.Equal(t, tt.want, got)
		})
	}
}

func TestValidateClaimTemplateUpdate(t *testing.T) {
	const (
		data  = "{metadata: {name: data}}"
		logs  = "{metadata: {name: logs}}"
		mount = "containers: [{volumeMounts: [{name: data}]}]"
	)
	spec := func(templates, pod string) string {
		return "volumeClaimTemplates: [" + templates + "], template: {spec: {" + pod + "}}"
	}
	volume := func(source string) string { return mount + ", volumes: [{name: data, " + source + "}]" }
	const replacesVolume = `new template "data" replaces the volume of that name`
	ordinalClaim := volume("persistentVolumeClaim: {claimName: data-db-0}")
	for _, tt := range []struct{ name, before, after, want string }{
		{"renamed", spec(data, mount), spec(logs, ""), `template "data" is replaced by "logs"`},
		{"renamed while only an injected sidecar could mount it", spec(data, ""), spec(logs, ""), `template "data" is replaced by "logs"`},
		{"renamed without pods", "replicas: 0, " + spec(data, mount), spec(logs, ""), `template "data" is replaced by "logs"`},
		{"becomes an emptyDir", spec(data, mount), spec("", volume("emptyDir: {}")), `template "data" is removed`},
		{"removed from an init container", spec(data, "initContainers: [{volumeMounts: [{name: data}]}]"), spec("", ""), `template "data" is removed`},
		{"replaces a claim", spec("", volume("persistentVolumeClaim: {claimName: x}")), spec(data, mount), replacesVolume},
		{"replaces a hostPath", spec("", volume("hostPath: {path: /x}")), spec(data, mount), replacesVolume},
		{"replaces a shared claim", "replicas: 2, " + spec("", ordinalClaim), spec(data, mount), replacesVolume},
		{"resolves to the same claim", spec("", ordinalClaim), spec(data, mount), ""},
		{"replaces an emptyDir", spec("", volume("emptyDir: {}")), spec(data, mount), ""},
		{"added", spec(data, mount), spec(logs+","+data, mount), ""},
		{"removed when unmounted", spec(data+","+logs, mount), spec(data, mount), ""},
		{"reordered", spec(data+","+logs, mount), spec(logs+","+data, mount), ""},
		{"size, class and labels", spec(data, mount), spec(
			"{metadata: {name: data, labels: {a: b}}, spec: {storageClassName: ssd, resources: {requests: {storage: 2Gi}}}}", mount), ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var before, after appsv1.StatefulSet
			require.NoError(t, yaml.UnmarshalStrict([]byte("{metadata: {name: db}, spec: {"+tt.before+"}}"), &before))
			require.NoError(t, yaml.UnmarshalStrict([]byte("{metadata: {name: db}, spec: {"+tt.after+"}}"), &after))
			errs := ValidateUpdate(&before, &after)
			if tt.want == "" {
				require.Empty(t, errs)
				return
			}
			require.Len(t, errs, 1)
			require.ErrorContains(t, errs[0], "spec.volumeClaimTemplates: Forbidden: "+tt.want)
		})
	}
}
