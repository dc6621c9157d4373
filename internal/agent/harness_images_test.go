package agent

import (
	"errors"
	"maps"
	"slices"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func (s *testAgent) enablePullFallback() {
	s.cfg.ImagePullFallback = config.PullFallbackLocal
	s.restart()
}

func (s *testAgent) refusePulls(image, answer string) {
	s.cri.SetImage(fakecri.Image{Ref: image, Present: true, PullError: errors.New(answer)})
}

func (s *testAgent) refusedPulls() (list []string) {
	for _, r := range s.a.components.Images.Refusals() {
		list = append(list, r.Owner.String()+" "+r.Container+" "+r.Image+" "+r.Class.String())
	}
	return list
}

func (s *testAgent) lastRunKeys() []string {
	s.Helper()
	entries, err := s.a.store.LoadEntries("ImageLastRun")
	require.NoError(s, err)
	return slices.Collect(maps.Keys(entries))
}

// pulledImages counts the pulls by image.
func (s *testAgent) pulledImages() map[string]int {
	out := map[string]int{}
	for _, call := range s.cri.Calls() {
		if r, ok := call.Request.(*runtimeapi.PullImageRequest); ok {
			out[r.GetImage().GetImage()]++
		}
	}
	return out
}

// mountsImage returns a pod edit that mounts an image volume in a container.
func mountsImage(container int, reference string, policy corev1.PullPolicy) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{
			Name: "files", Image: &corev1.ImageVolumeSource{Reference: reference, PullPolicy: policy},
		})
		c := &p.Spec.Containers[container]
		c.VolumeMounts = append(c.VolumeMounts, corev1.VolumeMount{Name: "files", MountPath: "/files"})
	}
}

// imageMounts returns the image mounts of all created containers.
func (s *testAgent) imageMounts() []string {
	var paths []string
	for _, call := range s.cri.Calls() {
		if r, ok := call.Request.(*runtimeapi.CreateContainerRequest); ok {
			for _, m := range r.GetConfig().GetMounts() {
				if m.GetImage().GetImage() != "" && m.GetImage().GetUserSpecifiedImage() != "" {
					paths = append(paths, m.GetContainerPath())
				}
			}
		}
	}
	return paths
}

func (s *testAgent) pulled() []string {
	var out []string
	for _, c := range s.calls("PullImage", "") {
		out = append(out, c.Image)
	}
	return out
}
