package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// Configured images are pre-pulled once the pods are known. Pre-pulls follow a reload and never delay a pod.
func TestPrepull(t *testing.T) {
	images := []fakecri.Image{{Ref: "docker.io/library/gone:1", PullError: status.Error(codes.NotFound, "no such tag")}, {Ref: "gone:1", PullError: status.Error(codes.NotFound, "no such tag")}}
	withAgent(t, fakecri.Options{Latency: map[string]time.Duration{"PullImage": time.Minute}, Images: images}, fileSource, func(s *testAgent) {
		prepull := func(list ...string) {
			s.reloadWith(func(c *config.Configuration) {
				c.PrepullImages, c.SerializeImagePulls = list, true
			})
		}
		s.cfg.SerializeImagePulls = true
		s.restart()
		prepull("ahead:1", "gone:1")
		s.advance(time.Minute)
		require.Empty(s, s.pulled(), "the pods are not known yet")
		s.send("file")
		s.advance(2 * time.Second)
		require.Equal(s, []string{"ahead:1"}, s.pulled())
		require.Equal(s, []agentapi.PrepullState{{Image: "ahead:1", State: "pulling"}, {Image: "gone:1", State: "waiting"}}, s.a.Status(s.Context()).Prepull)
		s.send("file", newPod("a"))
		require.Equal(s, []string{"ahead:1", "app:1"}, s.pulled(), "a pod's pull does not queue behind a pre-pull, despite the limit of one")
		s.advance(time.Minute)
		require.Equal(s, corev1.PodRunning, s.getPod("a").Status.Phase)
		s.advance(2 * time.Minute)
		states := s.a.Status(s.Context()).Prepull
		require.Equal(s, agentapi.PrepullState{Image: "ahead:1", State: "pulled"}, states[0])
		require.Equal(s, "failed", states[1].State)
		require.Contains(s, states[1].Message, `cannot pull image "gone:1"`)
		require.Equal(s, []string{`ImagePrepulled Pre-pulled image "ahead:1"`}, s.eventsWithReason("edge", "ImagePrepulled"))
		require.Regexp(s, `^FailedImagePrepull Failed to pre-pull image "gone:1": cannot pull image "gone:1": .*; retrying within 5 minutes$`, s.eventsWithReason("edge", "FailedImagePrepull")[0])

		needed, known := s.a.components.Images.NeededImages(s.Context())
		require.True(s, known)
		require.Contains(s, needed, "ahead:1")
		prepull("other:1")
		s.advance(2 * time.Minute)
		require.Equal(s, []agentapi.PrepullState{{Image: "other:1", State: "pulled"}}, s.a.Status(s.Context()).Prepull)
		needed, _ = s.a.components.Images.NeededImages(s.Context())
		require.NotContains(s, needed, "ahead:1")
		s.send("file", newPod("a"), editedPod(newPod("b"), func(p *corev1.Pod) { p.Spec.Containers[0].Image = "other:1" }))
		s.advance(time.Second)
		require.Equal(s, corev1.PodRunning, s.getPod("b").Status.Phase, "the image was pre-pulled")
	})
}

// The images of an update are pre-pulled with the pull Secrets of the updated pod.
func TestPrepullSecrets(t *testing.T) {
	images := []fakecri.Image{{Ref: "r.example.com/log:2", Username: "bob", Password: "right"}}
	withAgent(t, fakecri.Options{Images: images}, []string{objects.FileSource}, func(s *testAgent) {
		set := func(image string) objects.Set {
			return objects.Set{
				Source: objects.FileSource, Pods: []*corev1.Pod{selectedPod("a")},
				SidecarSets: []*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec(image)+"\nimagePullSecrets: [{name: registry}]")},
				Objects: []objects.Object{&corev1.Secret{
					Namespace: "shop", Name: "registry", Type: corev1.SecretTypeDockerConfigJson,
					Data: map[string][]byte{corev1.DockerConfigJsonKey: []byte(`{"auths": {"r.example.com": {"username": "bob", "password": "right"}}}`)},
				}},
			}
		}
		s.sendSet(set("log:1"))
		s.advance(time.Minute)
		s.sendSet(set("r.example.com/log:2"))
		s.advance(time.Minute)
		require.Equal(t, "log=r.example.com/log:2 main=app:1", s.images("a"))
		require.Empty(t, s.eventsWithReason("edge", "FailedImagePrepull"))
		require.Equal(t, []string{"r.example.com/log:2"}, s.pulled()[2:], "the pod uses the pre-pulled image")
	})
}
