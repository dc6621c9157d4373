package convert

import (
	"crypto/sha256"
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
)

// fakeObjects holds objects of the namespace default by name.
type fakeObjects struct {
	configMaps map[string]*corev1.ConfigMap
	secrets    map[string]*corev1.Secret
}

func (h fakeObjects) ConfigMap(key pod.ObjectKey) (*corev1.ConfigMap, bool) {
	o, ok := h.configMaps[key.Name]
	return o, ok
}

func (h fakeObjects) Secret(key pod.ObjectKey) (*corev1.Secret, bool) {
	o, ok := h.secrets[key.Name]
	return o, ok
}

// The hash covers only ConfigMap and Secret data that is not updated live in a running container.
func TestConfigHash(t *testing.T) {
	hmacKey := UsesKey("k")
	objects := func(a, b string) fakeObjects {
		return fakeObjects{
			configMaps: map[string]*corev1.ConfigMap{"cm": {Data: map[string]string{"a": a, "b": b}, BinaryData: map[string][]byte{"bin": []byte(b)}}},
			secrets:    map[string]*corev1.Secret{"sec": {Data: map[string][]byte{"a": []byte(a), "b": []byte(b)}}},
		}
	}
	tests := []struct {
		name      string
		container string
		a, b      bool // whether the hash depends on the keys a and b
		none      bool // the hash is empty
	}{
		{name: "no references", container: `{name: c, env: [{name: X, value: x}]}`, none: true},
		{name: "configMapKeyRef", container: `{name: c, env: [{name: X, valueFrom: {configMapKeyRef: {name: cm, key: a}}}]}`, a: true},
		{name: "secretKeyRef", container: `{name: c, env: [{name: X, valueFrom: {secretKeyRef: {name: sec, key: b}}}]}`, b: true},
		{name: "envFrom ConfigMap", container: `{name: c, envFrom: [{configMapRef: {name: cm}}]}`, a: true, b: true},
		{name: "envFrom Secret", container: `{name: c, envFrom: [{secretRef: {name: sec}}]}`, a: true, b: true},
		{name: "a whole volume is updated live", container: `{name: c, volumeMounts: [{name: cm, mountPath: /x}]}`, none: true},
		{name: "file subPath", container: `{name: c, volumeMounts: [{name: cm, mountPath: /x, subPath: a}]}`, a: true},
		{name: "subPath with a leading ./", container: `{name: c, volumeMounts: [{name: cm, mountPath: /x, subPath: ./a}]}`, a: true},
		{name: "subPath with a trailing slash", container: `{name: c, volumeMounts: [{name: items, mountPath: /x, subPath: d/}]}`, b: true},
		{name: "item path with a leading ./", container: `{name: c, volumeMounts: [{name: items, mountPath: /x, subPath: x}]}`, a: true},
		{name: "subPathExpr", container: `{name: c, volumeMounts: [{name: cm, mountPath: /x, subPathExpr: $(Z)}]}`, a: true, b: true},
		{name: "directory subPath", container: `{name: c, volumeMounts: [{name: items, mountPath: /x, subPath: d}]}`, b: true},
		{name: "a projected file", container: `{name: c, volumeMounts: [{name: all, mountPath: /x, subPath: s}]}`, a: true},
		{name: "missing required object", container: `{name: c, envFrom: [{configMapRef: {name: cm}}], env: [{name: X, valueFrom: {secretKeyRef: {name: gone, key: b}}}]}`, none: true},
		{name: "missing optional object", container: `{name: c, env: [{name: X, valueFrom: {configMapKeyRef: {name: gone, key: a, optional: true}}}, {name: W, valueFrom: {configMapKeyRef: {name: cm, key: a}}}]}`, a: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			in := mountInput(t, tt.container)
			in.Pod.Spec.Volumes = []corev1.Volume{
				{Name: "cm", ConfigMap: &corev1.ConfigMapVolumeSource{Name: "cm"}},
				{Name: "items", Secret: &corev1.SecretVolumeSource{SecretName: "sec", Items: []corev1.KeyToPath{{Key: "a", Path: "./x"}, {Key: "b", Path: "d/e"}}}},
				{Name: "all", Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{
					{Secret: &corev1.SecretProjection{Name: "sec", Items: []corev1.KeyToPath{{Key: "a", Path: "s"}}}},
					{ConfigMap: &corev1.ConfigMapProjection{Name: "cm", Items: []corev1.KeyToPath{{Key: "b", Path: "t"}}}},
				}}},
			}
			hash := func(a, b string) string { return hmacKey.Hash(in.Pod, in.Container, objects(a, b), "") }
			first := hash("1", "1")
			require.Equal(t, first, hash("1", "1"))
			require.Equal(t, tt.none, first == "")
			require.Equal(t, tt.a, hash("2", "1") != first)
			require.Equal(t, tt.b, hash("1", "2") != first)
		})
	}
	in := mountInput(t, `{name: c, env: [{name: X, valueFrom: {configMapKeyRef: {name: cm, key: a, optional: true}}}]}`)
	require.NotEqual(t, hmacKey.Hash(in.Pod, in.Container, fakeObjects{}, ""), hmacKey.Hash(in.Pod, in.Container, objects("1", "1"), ""), "creating an optional object changes the hash")
}

// The node's key prevents brute-forcing a Secret. Unkeyed hashes and those of another key must not cause a restart.
func TestConfigHashKey(t *testing.T) {
	in := mountInput(t, `{name: c, env: [{name: PIN, valueFrom: {secretKeyRef: {name: sec, key: pin}}}]}`)
	pin := func(pin string) fakeObjects {
		return fakeObjects{secrets: map[string]*corev1.Secret{"sec": {Data: map[string][]byte{"pin": []byte(pin)}}}}
	}
	hash := func(key, value, previous string) string {
		return UsesKey(key).Hash(in.Pod, in.Container, pin(value), previous)
	}
	const legacyHash = "v1-d148d5e0c4fb8525" // an unkeyed hash from an older nodelet version
	require.Equal(t, legacyHash, hash("k", "1234", legacyHash))
	require.False(t, pod.SameHash(legacyHash, hash("k", "4321", legacyHash)), "a changed Secret must change the hash")
	keyedHash := hash("k", "1234", "")
	require.Equal(t, keyedHash, hash("k", "1234", keyedHash))
	require.False(t, pod.SameHash(keyedHash, hash("k", "4321", keyedHash)))
	require.NotContains(t, keyedHash, legacyHash[len("v1-"):])
	require.True(t, pod.SameHash(keyedHash, hash("another", "1234", keyedHash)), "hashes with different keys count as equal, so that losing the key restarts no container")
}

func TestUnkeyedHashOfMissingOptionalObject(t *testing.T) {
	c := &corev1.Container{EnvFrom: []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{Optional: new(true)}}}}
	hash := sha256.Sum256([]byte(`{"` + values.KindConfigMap + `/":null}`))
	require.Equal(t, "v1-"+hex.EncodeToString(hash[:8]), UsesKey("k").Hash(&corev1.Pod{}, c, fakeObjects{}, values.UnkeyedPrefix))
}
