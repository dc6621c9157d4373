package volumes

import (
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
)

func TestPathThatDoesNotAnswerIsNamed(t *testing.T) {
	root, share := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		m, answer := New(Options{Root: root}), make(chan struct{})
		for _, jobs := range []*backgroundJobs{&m.jobs, &m.Claims.jobs} {
			jobs.calls.Start("answer "+share, func() error { <-answer; return nil })
		}
		p := &corev1.Pod{UID: "a", Spec: corev1.PodSpec{
			Containers: []corev1.Container{{Name: "main", VolumeMounts: []corev1.VolumeMount{{Name: "v", MountPath: "/v"}}}},
			Volumes:    []corev1.Volume{{Name: "v", HostPath: &corev1.HostPathVolumeSource{Path: share}}},
		}}
		want := "host path " + share + " has not answered"
		require.ErrorContains(t, m.SetUp(t.Context(), p), want)
		_, err := m.sourceFor(t.Context(), p, &p.Spec.Volumes[0], "main")
		require.ErrorContains(t, err, want)
		require.Equal(t, pod.ClassMissing, pod.ClassOf(err))
		_, err = m.Claims.Size(t.Context(), Claim{Path: share})
		require.ErrorContains(t, err, want)

		close(answer)
		synctest.Wait()
		require.NoError(t, m.SetUp(t.Context(), p))
	})
}

func TestClaimsWaitOnlyForTheirOwnPath(t *testing.T) {
	root := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s, answer := newClaimStore(root), make(chan struct{})
		defer close(answer)
		hang := func(path string) { s.jobs.calls.Start("answer "+path, func() error { <-answer; return nil }) }
		var declared claims.Manifests
		bind := func(name string) Claim {
			declared.Claims = append(declared.Claims, &corev1.PersistentVolumeClaim{Namespace: "n", Name: name})
			s.Bind(declared, &corev1.Node{}, func(types.NamespacedName) bool { return false })
			c, _ := s.Get(types.NamespacedName{Namespace: "n", Name: name})
			return c
		}
		hang(filepath.Join(root, "n", "hung"))
		bind("hung")
		require.Empty(t, bind("other").Pending)

		hang(root)
		require.Contains(t, bind("late").Pending, root+" has not answered")
		require.Len(t, s.Unresolved(), 1)
	})
}
