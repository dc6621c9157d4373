package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// A volume's image is pulled before the containers that mount it are created, and a failure affects only those
// containers.
func TestImageVolumes(t *testing.T) {
	refused := status.Error(codes.NotFound, "no such image")
	images := []fakecri.Image{{Ref: "registry.example.com/files:1", PullError: refused}}
	withAgent(t, fakecri.Options{Images: images}, fileSource, func(s *testAgent) {
		p := editedPod(podWithCPU("web", "0"), func(p *corev1.Pod) {
			other := *p.Spec.Containers[0].DeepCopy()
			other.Name = "other"
			p.Spec.Containers = append(p.Spec.Containers, other)
		})
		p = editedPod(p, mountsImage(0, "registry.example.com/files:1", corev1.PullIfNotPresent))
		s.send("file", p)
		require.Equal(s, []string{"web other"}, s.running(), "a container without an image volume is not blocked")
		waiting := s.getPod("web").Status.ContainerStatuses[0].State.Waiting
		require.Equal(s, "ImagePullBackOff", waiting.Reason)
		require.Contains(s, waiting.Message, `cannot mount volume "files" in container "main": cannot pull image "registry.example.com/files:1"`)
		names, known := s.a.components.Images.NeededImages(s.Context())
		require.True(s, known)
		require.Contains(s, names, "registry.example.com/files:1", "the volume image is protected from image GC")

		s.cri.SetImage(fakecri.Image{Ref: "registry.example.com/files:1", Present: true})
		s.advance(time.Minute)
		require.ElementsMatch(s, []string{"web main", "web other"}, s.running())
		require.Equal(s, []string{"/files"}, s.imageMounts())

		// An image that is removed before the next container start is pulled again.
		s.cri.ForgetImage("registry.example.com/files:1")
		s.cri.SetImage(fakecri.Image{Ref: "registry.example.com/files:1"})
		require.NoError(s, s.cri.ExitNamed(fakecri.ContainerKey{UID: string(s.uid("web")), Name: "main"}, 1, "Error"))
		s.advance(time.Minute)
		require.ElementsMatch(s, []string{"web main", "web other"}, s.running())
		require.Equal(s, []string{"/files", "/files"}, s.imageMounts())
	})
	withAgent(t, fakecri.Options{Flavor: fakecri.Containerd16}, fileSource, func(s *testAgent) {
		s.send("file", editedPod(podWithCPU("web", "0"), mountsImage(0, "registry.example.com/files:1", "")))
		require.Empty(s, s.running())
		require.Equal(s, "ImageVolumesNotSupported", s.getPod("web").Status.Reason)
		require.Empty(s, s.calls("RunPodSandbox", "web"))
	})
}

// The images of a container's volumes are pulled in parallel.
func TestImageVolumesPullInParallel(t *testing.T) {
	const latency = 20 * time.Second
	images := []fakecri.Image{{Ref: "registry.example.com/a:1", PullLatency: latency}, {Ref: "registry.example.com/b:1", PullLatency: latency}, {Ref: "registry.example.com/c:1", PullLatency: latency}}
	withAgent(t, fakecri.Options{Images: images}, fileSource, func(s *testAgent) {
		p := podWithCPU("web", "0")
		for _, image := range images {
			p = editedPod(editedPod(p, mountsImage(0, image.Ref, corev1.PullIfNotPresent)), func(p *corev1.Pod) {
				last := len(p.Spec.Volumes) - 1
				p.Spec.Volumes[last].Name = image.Ref[len("registry.example.com/") : len(image.Ref)-2]
				m := &p.Spec.Containers[0].VolumeMounts[last]
				m.Name, m.MountPath = p.Spec.Volumes[last].Name, "/"+p.Spec.Volumes[last].Name
			})
		}
		s.send("file", p)
		s.advance(2 * latency)
		require.Equal(s, []string{"web main"}, s.running())
		require.Equal(s, []string{"/a", "/b", "/c"}, s.imageMounts())
		require.Equal(s, 3, s.eventCounts("web")["Pulling"]-1, "one pull per volume, besides the container image")
	})
}

// Retrying a missing volume image does not pull the other images again, whatever their policy. The next container start
// does.
func TestImageVolumeRetried(t *testing.T) {
	refused := status.Error(codes.NotFound, "no such image")
	images := []fakecri.Image{{Ref: "registry.example.com/files:1", PullError: refused}, {Ref: "registry.example.com/web:1"}}
	withAgent(t, fakecri.Options{Images: images}, fileSource, func(s *testAgent) {
		p := editedPod(editedPod(podWithCPU("web", "0"), mountsImage(0, "registry.example.com/files:1", corev1.PullAlways)), func(p *corev1.Pod) {
			c := &p.Spec.Containers[0]
			c.Image, c.ImagePullPolicy = "registry.example.com/web:1", corev1.PullAlways
		})
		s.send("file", p)
		s.advance(5 * time.Minute)
		require.Empty(s, s.running())
		require.Greater(s, s.pulledImages()["registry.example.com/files:1"], 3)
		require.Equal(s, 1, s.pulledImages()["registry.example.com/web:1"])

		s.cri.SetImage(fakecri.Image{Ref: "registry.example.com/files:1"})
		s.advance(6 * time.Minute)
		require.Equal(s, []string{"web main"}, s.running())
		before := s.pulledImages()
		require.Equal(s, 1, before["registry.example.com/web:1"])
		require.NoError(s, s.cri.ExitNamed(fakecri.ContainerKey{UID: string(s.uid("web")), Name: "main"}, 1, "Error"))
		s.advance(time.Minute)
		require.Equal(s, []string{"web main"}, s.running())
		require.Equal(s, 2, s.pulledImages()["registry.example.com/web:1"], "the policy Always pulls again at the next start")
		require.Equal(s, before["registry.example.com/files:1"]+1, s.pulledImages()["registry.example.com/files:1"])
	})
}
