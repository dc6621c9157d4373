package volumes

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// scratchPlugin is a volume type that the manager knows only through its list of types.
type scratchPlugin struct{ dir string }

func (s scratchPlugin) setUp(context.Context, *corev1.Pod, *corev1.Volume) error {
	return os.Mkdir(s.dir, 0o700)
}

func (s scratchPlugin) source(context.Context, *corev1.Pod, *corev1.Volume) (source, error) {
	return source{path: s.dir, readOnly: true}, nil
}

func TestListedPluginIsSetUpAndMounted(t *testing.T) {
	m, dir := New(Options{Root: t.TempDir()}), filepath.Join(t.TempDir(), "scratch")
	p := &corev1.Pod{Spec: corev1.PodSpec{
		Volumes:    []corev1.Volume{{Name: "data", ISCSI: &corev1.ISCSIVolumeSource{}}},
		Containers: []corev1.Container{{Name: "main", VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}}},
	}}
	p.UID = "1"
	require.ErrorContains(t, m.SetUp(t.Context(), p), "its kind is not supported")

	m.types = append(m.types, volumeType{scratchPlugin{dir}, func(v *corev1.Volume) bool { return v.ISCSI != nil }, []string{"scratch"}})
	require.NoError(t, m.SetUp(t.Context(), p))
	require.DirExists(t, dir)
	mounts, err := m.Mounts(t.Context(), Request{Pod: p, Container: "main"})
	require.NoError(t, err)
	require.Equal(t, []pod.Mount{{HostPath: dir, ContainerPath: "/data", ReadOnly: true, Propagation: corev1.MountPropagationNone}}, mounts)
	require.True(t, m.isManagedMount("/pod", "/pod/volumes/scratch/data"))
	require.False(t, m.isManagedMount("/pod", "/pod/volumes/other/data"))
}
