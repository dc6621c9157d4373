package volumes

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
)

var dataKey = types.NamespacedName{Namespace: "n", Name: "data"}

func dataClaim(volumes ...corev1.PersistentVolumeSource) claims.Manifests {
	m := claims.Manifests{Claims: []*corev1.PersistentVolumeClaim{{Namespace: "n", Name: "data"}}}
	for _, s := range volumes {
		m.Volumes = append(m.Volumes, &corev1.PersistentVolume{Name: "disk", Spec: corev1.PersistentVolumeSpec{PersistentVolumeSource: s}})
	}
	return m
}

func localAt(path string) corev1.PersistentVolumeSource {
	return corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{Path: path}}
}

// bindClaims binds storage while no pod runs, and returns the claim n/data.
func bindClaims(s *ClaimStore, m claims.Manifests) Claim {
	s.Bind(m, &corev1.Node{}, func(types.NamespacedName) bool { return false })
	c, _ := s.Get(dataKey)
	return c
}

func TestEmptyClaimBindsToVolumeOnlyWhenUnused(t *testing.T) {
	s := newClaimStore(t.TempDir())
	bindClaims(s, dataClaim())
	s.Bind(dataClaim(localAt("/disk")), &corev1.Node{}, func(types.NamespacedName) bool { return true })
	c, _ := s.Get(dataKey)
	require.Equal(t, s.dir(dataKey), c.Path, "a worker may be creating the directory")
	require.NoError(t, os.MkdirAll(c.Path, 0o700))
	require.Equal(t, "/disk", bindClaims(s, dataClaim(localAt("/disk"))).Path)
}

func TestCorruptBindingsFileLeavesClaimPending(t *testing.T) {
	root := t.TempDir()
	file := filepath.Join(root, bindingsFile)
	bindClaims(newClaimStore(root), dataClaim(localAt("/disk")))
	good, err := os.ReadFile(file)
	require.NoError(t, err)
	require.JSONEq(t, `{"n/data": {"name": "disk", "path": "/disk", "type": "Local"}}`, string(good), "later releases read this format")

	require.NoError(t, os.Truncate(file, 10))
	s := newClaimStore(root)
	require.Contains(t, bindClaims(s, dataClaim()).Pending, "cannot read "+file)
	require.Len(t, s.Unresolved(), 1)
	require.NoError(t, os.WriteFile(file, good, 0o600))
	require.Equal(t, "/disk", bindClaims(s, dataClaim()).Path)

	require.NoError(t, os.Remove(file))
	bindClaims(s, dataClaim())
	require.Equal(t, "/disk", bindClaims(newClaimStore(root), dataClaim()).Path, "a running agent rewrites the file")
}

func TestUnrecordedBindingIsNotUsed(t *testing.T) {
	root := filepath.Join(t.TempDir(), "claims")
	require.NoError(t, os.Symlink("unmounted/claims", root))
	require.Contains(t, bindClaims(newClaimStore(root), dataClaim(localAt("/disk"))).Pending, "cannot write")
}

func TestDeleteKeepsOtherClaimsData(t *testing.T) {
	s := newClaimStore(t.TempDir())
	old, link := types.NamespacedName{Namespace: "n", Name: "old"}, types.NamespacedName{Namespace: "n", Name: "link"}
	inside := filepath.Join(s.dir(old), "db")
	require.NoError(t, os.MkdirAll(inside, 0o700))
	require.NoError(t, os.Symlink(t.TempDir(), s.dir(link)))
	onVolume := bindClaims(s, dataClaim(localAt(inside)))

	require.ErrorContains(t, s.CheckDelete(Claim{Key: old}), "holds the data of claim n/data")
	require.ErrorContains(t, s.Delete(Claim{Key: link}), "is a symbolic link")
	for _, key := range []types.NamespacedName{{Namespace: "n"}, {Namespace: "n", Name: "old/db"}, {Namespace: ".", Name: "n"}, {Namespace: "n", Name: ".."}} {
		_, found := s.Get(key)
		require.False(t, found, key)
	}
	require.NoError(t, s.Delete(onVolume))
	require.NoError(t, s.Sweep(t.Context()))
	require.DirExists(t, inside)
	_, found := newClaimStore(s.root).Get(dataKey)
	require.False(t, found)
}

func TestPersistentVolumesMountAsWithKubelet(t *testing.T) {
	needs.Root(t)
	for _, from := range []string{"file", pod.ClusterSource} {
		setUp := func(t *testing.T, s corev1.PersistentVolumeSource) (*Manager, *corev1.Pod) {
			t.Helper()
			objects, declared := newFakeObjects(), dataClaim(s)
			m := contentManager(t, objects)
			if v := claims.VolumeOf(declared.Volumes[0]); from == pod.ClusterSource {
				declared.Claims[0].Annotations = map[string]string{pod.VolumePathAnnotation: v.Path, pod.VolumeTypeAnnotation: v.Type}
				objects.claims = map[string]*corev1.PersistentVolumeClaim{"n/data": declared.Claims[0]}
			} else {
				bindClaims(m.Claims, declared)
			}
			p := testPod([]corev1.Volume{volumeOf(t, `persistentVolumeClaim: {claimName: data}`)}, corev1.VolumeMount{Name: "v", MountPath: "/v"})
			p.Annotations, p.Spec.SecurityContext = map[string]string{pod.SourceAnnotation: from}, &corev1.PodSecurityContext{FSGroup: new(int64(77))}
			return m, p
		}
		groupOf := func(t *testing.T, path string) int64 {
			t.Helper()
			info, err := os.Stat(path)
			require.NoError(t, err)
			_, group := ownerOf(info)
			return group
		}
		t.Run(from+" local", func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "db")
			m, p := setUp(t, localAt(path))
			err := m.SetUp(t.Context(), p)
			require.ErrorContains(t, err, "is the disk mounted?")
			require.Equal(t, ReasonFailedMount, pod.ReasonOf(err, ""))
			require.NoError(t, os.Mkdir(path, 0o700), "SetUp must not create the directory")
			require.NoError(t, m.SetUp(t.Context(), p))
			require.EqualValues(t, 77, groupOf(t, path))

			other := p.DeepCopy()
			other.UID, other.Spec.SecurityContext.FSGroup = "successor", new(int64(78))
			require.NoError(t, m.SetUp(t.Context(), other))
			require.EqualValues(t, 78, groupOf(t, path))
			other.UID, other.Name, other.Spec.SecurityContext.FSGroup = "backup", "backup", new(int64(79))
			require.NoError(t, m.SetUp(t.Context(), other))
			require.EqualValues(t, 78, groupOf(t, path), "another pod uses the volume")

			require.NoError(t, os.Remove(path))
			_, err = m.Mounts(t.Context(), Request{Pod: p, Container: "c"})
			require.ErrorContains(t, err, "is the disk mounted?", "a restarted container waits too")
		})
		t.Run(from+" hostPath", func(t *testing.T) {
			h := &corev1.HostPathVolumeSource{Path: filepath.Join(t.TempDir(), "db"), Type: new(corev1.HostPathDirectory)}
			m, p := setUp(t, corev1.PersistentVolumeSource{HostPath: h})
			require.ErrorContains(t, m.SetUp(t.Context(), p), "must be a directory, but does not exist")
			h.Type = new(corev1.HostPathDirectoryOrCreate)
			m, p = setUp(t, corev1.PersistentVolumeSource{HostPath: h})
			require.NoError(t, m.SetUp(t.Context(), p))
			require.EqualValues(t, os.Getegid(), groupOf(t, h.Path), "fsGroup does not apply")
		})
	}
}
