package volumes

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/unshare"
)

func TestRemovedKeyAppearsOnlyWhereItIsRequired(t *testing.T) {
	unshare.Require(t)
	objects := newFakeObjects()
	for _, key := range []string{"old", "user"} {
		objects.secrets["n/login/"+key+"@removed"] = &corev1.Secret{Data: map[string][]byte{key: []byte("retained")}}
	}
	items := []corev1.KeyToPath{{Key: "old", Path: "old"}, {Key: "user", Path: "user"}}
	secret := func(name string, items []corev1.KeyToPath, optional bool) corev1.Volume {
		from := &corev1.SecretVolumeSource{SecretName: "login", Items: items, Optional: &optional}
		return corev1.Volume{Name: name, Secret: from}
	}
	projected := corev1.Volume{Name: "projected", Projected: &corev1.ProjectedVolumeSource{
		Sources: []corev1.VolumeProjection{{Secret: &corev1.SecretProjection{Name: "login"}}},
	}}
	for _, c := range []struct {
		volume              corev1.Volume
		subPath, file, want string
	}{
		{secret("items", items, false), "", "old", "retained"},
		{secret("items", items, false), "", "user", "bob"},
		{secret("optional", items, true), "", "old", ""},
		{secret("whole", nil, false), "old", "", "retained"},
		{secret("whole", nil, false), "user", "", "bob"},
		{projected, "old", "", "retained"},
	} {
		t.Run(c.volume.Name, func(t *testing.T) {
			m := contentManager(t, objects)
			p := testPod([]corev1.Volume{c.volume},
				corev1.VolumeMount{Name: c.volume.Name, MountPath: "/a", SubPath: c.subPath}, corev1.VolumeMount{Name: c.volume.Name, MountPath: "/b"})
			p = pod.WithDirectives(p, pod.Directives{Containers: map[string]pod.Inputs{"c": {}}})
			require.NoError(t, m.SetUp(t.Context(), p))
			mounts, err := m.Mounts(t.Context(), Request{Pod: p, Container: "c"})
			require.NoError(t, err)
			got, _ := os.ReadFile(filepath.Join(mounts[0].HostPath, c.file))
			require.Equal(t, c.want, string(got))
			if c.subPath == "old" {
				require.NoFileExists(t, filepath.Join(mounts[1].HostPath, "old"))
				_, err = m.Mounts(t.Context(), Request{Pod: pod.WithoutDirectives(p), Container: "c", Attempt: 1})
				require.Error(t, err, "only a stored revision gets the key")
			}
			require.NoError(t, m.TearDown(t.Context(), uid))
		})
	}
}
