package volumes

import (
	"context"

	corev1 "k8s.io/api/core/v1"
)

// imagePlugin leaves image volumes to the runtime. The image is pulled with those of the containers that mount it.
type imagePlugin struct{}

func (imagePlugin) setUp(context.Context, *corev1.Pod, *corev1.Volume) error { return nil }

func (imagePlugin) source(_ context.Context, _ *corev1.Pod, v *corev1.Volume) (source, error) {
	return source{image: v.Image.Reference, readOnly: true}, nil
}
