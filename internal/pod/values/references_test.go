package values_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
)

// Containers and stored revisions keep these results, so a change would restart containers at an upgrade. The digest is that of
// nodelet 0.4.0.
func TestResultsForEveryKindOfReferenceAreStable(t *testing.T) {
	objects := fakeObjects{
		"a": {"token": "1", "other": "2"}, "b": {"token": "3"},
		pod.VersionedName(values.KeyName("a", "other"), values.RemovedVersion):    {"token": "4"},
		pod.VersionedName(values.KeyName("gone", "token"), values.RemovedVersion): {"token": "5"},
	}
	random, digest, key := randomPods{rand.New(rand.NewPCG(1, 2))}, sha256.New(), values.Key("key")
	for range 2000 {
		p := random.pod()
		c := &p.Spec.Containers[0]
		if random.IntN(2) == 0 {
			p = pod.WithDirectives(p, pod.Directives{Containers: map[string]pod.Inputs{c.Name: {}}})
		}
		fmt.Fprintln(digest, key.StartupHash(p, c, objects, ""), values.Inputs(p, c, objects, key), values.OfPod(p, objects, key),
			values.Required(&p.Spec), values.RequiredKeys(&p.Spec), values.SecretVariables(p, c, objects), values.ReadsRemovedSecrets(p, objects))
	}
	require.Equal(t, "6a0a929aa92ff1de31d947925925a89f0c84c5e84ceea928a0d8a30f014bcba6", hex.EncodeToString(digest.Sum(nil)))
}

type randomPods struct{ *rand.Rand }

func (r randomPods) choose(texts ...string) string { return texts[r.IntN(len(texts))] }

func (r randomPods) object() corev1.LocalObjectReference {
	return corev1.LocalObjectReference{Name: r.choose("a", "a", "b", "gone")}
}

func (r randomPods) optional() *bool { return []*bool{nil, new(false), new(true)}[r.IntN(3)] }

func (r randomPods) items() (items []corev1.KeyToPath) {
	for range r.IntN(3) {
		items = append(items, corev1.KeyToPath{Key: r.choose("token", "other"), Path: r.choose("token", "dir/file")})
	}
	return items
}

func (r randomPods) pod() *corev1.Pod {
	c, v := corev1.Container{Name: "main"}, corev1.Volume{Name: "files"}
	for range r.IntN(3) {
		name, key := r.choose("A", "B"), r.choose("token", "other")
		switch r.IntN(4) {
		case 0:
			ref := &corev1.ConfigMapEnvSource{LocalObjectReference: r.object(), Optional: r.optional()}
			c.EnvFrom = append(c.EnvFrom, corev1.EnvFromSource{Prefix: name, ConfigMapRef: ref})
		case 1:
			ref := &corev1.SecretEnvSource{LocalObjectReference: r.object(), Optional: r.optional()}
			c.EnvFrom = append(c.EnvFrom, corev1.EnvFromSource{Prefix: name, SecretRef: ref})
		case 2:
			ref := &corev1.ConfigMapKeySelector{LocalObjectReference: r.object(), Key: key, Optional: r.optional()}
			c.Env = append(c.Env, corev1.EnvVar{Name: name, ValueFrom: &corev1.EnvVarSource{ConfigMapKeyRef: ref}})
		default:
			ref := &corev1.SecretKeySelector{LocalObjectReference: r.object(), Key: key, Optional: r.optional()}
			c.Env = append(c.Env, corev1.EnvVar{Name: name, ValueFrom: &corev1.EnvVarSource{SecretKeyRef: ref}})
		}
	}
	switch r.IntN(3) {
	case 0:
		v.ConfigMap = &corev1.ConfigMapVolumeSource{LocalObjectReference: r.object(), Items: r.items(), Optional: r.optional()}
	case 1:
		v.Secret = &corev1.SecretVolumeSource{SecretName: r.object().Name, Items: r.items(), Optional: r.optional()}
	default:
		v.Projected = &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{
			{ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: r.object(), Items: r.items(), Optional: r.optional()}},
			{Secret: &corev1.SecretProjection{LocalObjectReference: r.object(), Items: r.items(), Optional: r.optional()}},
		}}
	}
	for range r.IntN(3) {
		c.VolumeMounts = append(c.VolumeMounts, corev1.VolumeMount{Name: v.Name, SubPath: r.choose("", ".", "token", "other", "dir")})
	}
	return &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{c}, Volumes: []corev1.Volume{v}}}
}
