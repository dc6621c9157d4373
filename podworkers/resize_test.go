package podworkers_test

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

func (m *machine) ResizeSandbox(ctx context.Context, p *corev1.Pod, _ string, _ pod.Resources) error {
	return m.do(ctx, "resize-sandbox", p.Name, func() error { return nil })
}

func (m *machine) ResizeContainer(ctx context.Context, req runtime.ResizeRequest) error {
	return m.do(ctx, "resize-container", req.Name, func() error {
		list := m.containers[req.Pod.UID]
		for i := range list {
			if list[i].ID != req.ID {
				continue
			}
			spec, _ := pod.Find(&req.Pod.Spec, req.Name)
			list[i].Resources = spec.Resources.DeepCopy()
			return nil
		}
		return pod.Errorf(pod.ClassNotFound, "", "no container %s", req.ID)
	})
}
