package agent

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// Importing a missing image cuts the pod's pull back-off short.
func TestImageArrives(t *testing.T) {
	missing := fakecri.Image{Ref: "site:1", PullError: status.Error(codes.Unavailable, "no route to host")}
	withAgent(t, fakecri.Options{Images: []fakecri.Image{missing}}, fileSource, func(s *testAgent) {
		s.send("file", editedPod(newPod("a"), func(p *corev1.Pod) { p.Spec.Containers[0].Image = "site:1" }), newPod("b"))
		s.advance(10 * time.Minute)
		require.Equal(s, []string{"b main"}, s.running())
		tries := len(s.pulled())
		s.cri.SetImage(fakecri.Image{Ref: "site:1", Present: true, PullError: missing.PullError})
		s.advance(3 * time.Second)
		require.Equal(s, []string{"a main", "b main"}, s.running())
		require.Len(s, s.pulled(), tries, "no further pull")
	})
}

// A pod blocked on a hostPath does not delay a new version that no longer needs it.
func TestHostPathCorrected(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		with := func(path string) *corev1.Pod {
			return editedPod(newPod("a"), func(p *corev1.Pod) {
				p.Spec.Volumes = []corev1.Volume{{
					Name:     "v",
					HostPath: &corev1.HostPathVolumeSource{Path: path, Type: new(corev1.HostPathDirectory)},
				}}
				p.Spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "v", MountPath: "/v"}}
			})
		}
		dir := t.TempDir()
		s.send("file", with(filepath.Join(dir, "typo")))
		s.advance(10 * time.Minute)
		require.Empty(s, s.running())
		s.send("file", with(dir))
		s.advance(2 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
	})
}

// Repairing the pod network cuts the sandbox back-off short.
func TestNetworkRepaired(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.cri.SetReady(true, false, "cni plugin not initialized")
		s.send("file", newPod("a"))
		s.advance(10 * time.Minute)
		require.Empty(s, s.running())
		s.cri.SetReady(true, true, "")
		s.advance(3 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
	})
}
