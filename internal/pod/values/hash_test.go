package values_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
)

// fakeObjects holds data by object name.
type fakeObjects map[string]map[string]string

func (o fakeObjects) ConfigMap(key pod.ObjectKey) (*corev1.ConfigMap, bool) {
	if o[key.Name] == nil {
		return nil, false
	}
	return &corev1.ConfigMap{Data: o[key.Name]}, true
}

func (o fakeObjects) Secret(key pod.ObjectKey) (*corev1.Secret, bool) {
	if o[key.Name] == nil {
		return nil, false
	}
	return &corev1.Secret{Data: map[string][]byte{"token": []byte(o[key.Name]["token"])}}, true
}

func TestPinsRestoreConfigMapsButNotSecrets(t *testing.T) {
	ref := func(name string) corev1.LocalObjectReference { return corev1.LocalObjectReference{Name: name} }
	c := corev1.Container{
		Name:         "main",
		VolumeMounts: []corev1.VolumeMount{{Name: "conf", SubPath: "read"}},
		EnvFrom: []corev1.EnvFromSource{
			{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: ref("secret")}},
			{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: ref("optional"), Optional: new(true)}},
		},
	}
	volume := corev1.Volume{Name: "conf", ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: ref("conf")}}
	p := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{c}, Volumes: []corev1.Volume{volume}}}
	for name, tt := range map[string]struct {
		object  string
		data    map[string]string
		changed []string
	}{
		"edited value":           {"conf", map[string]string{"read": "2"}, []string{"conf"}},
		"unread key":             {"conf", map[string]string{"read": "1", "unread": "2"}, nil},
		"removed ConfigMap":      {"conf", nil, []string{"conf"}},
		"new optional ConfigMap": {"optional", map[string]string{"A": "1"}, []string{"optional"}},
		"rotated Secret":         {"secret", map[string]string{"token": "2"}, nil},
	} {
		objects, key := fakeObjects{"conf": {"read": "1"}, "secret": {"token": "1"}}, values.Key("key")
		good := values.Inputs(p, &c, objects, key)
		objects[pod.VersionedName("conf", good.ConfigMaps.ByName()["conf"])] = objects["conf"]
		objects[tt.object] = tt.data
		assert.Equal(t, tt.changed, values.Inputs(p, &c, objects, key).ChangedConfigMaps(good), name)

		pinned := values.Inputs(pod.WithDirectives(p, pod.Directives{Containers: map[string]pod.Inputs{"main": good}}), &c, objects, key)
		assert.Equal(t, good.ConfigMaps, pinned.ConfigMaps, name)
		assert.Equal(t, tt.object == "secret", pinned.ValuesDiffer(good), name)
	}
}
