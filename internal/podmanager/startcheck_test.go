package podmanager

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
)

func TestMissingDependenciesHoldBackPodsAndSidecars(t *testing.T) {
	noSecret := errors.New("no Secret")
	present, failed := prereq.ImageState{Present: true}, prereq.ImageState{Failure: "not found"}
	for name, tt := range map[string]struct {
		image              prereq.ImageState
		objectErr          error
		podReason, sidecar string
	}{
		"nothing is missing":     {present, nil, "", ""},
		"a pull is in progress":  {prereq.ImageState{}, nil, reasonPulling, ""},
		"a pull has failed":      {failed, nil, "ErrImagePull", "main: ErrImagePull: not found"},
		"an object is missing":   {present, noSecret, "CreateContainerConfigError", "no Secret"},
		"an image and an object": {failed, noSecret, "CreateContainerConfigError", "main: ErrImagePull: not found"},
	} {
		t.Run(name, func(t *testing.T) {
			n, next := testNode(t), testPod("web")
			n.CheckObjects = func(*corev1.Pod) ([]prereq.RequiredPath, error) { return nil, tt.objectErr }
			n.setImages(map[string]prereq.ImageState{"busybox": tt.image})
			missing := n.checkDependencies(next, []string{"busybox"}, pod.Timestamp{})
			podReason := ""
			if why := missing.podRejection(); why != nil {
				podReason = why.Reason
			}
			require.Equal(t, tt.podReason, podReason)
			require.Equal(t, tt.sidecar, missing.sidecarBlockReason(next).String())
		})
	}
}
