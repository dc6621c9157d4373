package runtime

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// SubPaths returns the subpath of each of a container's volume mounts, with subPathExpr expanded.
func (c *Client) SubPaths(p *corev1.Pod, container string, podIPs []string) ([]string, error) {
	spec, kind := pod.Find(&p.Spec, container)
	if spec == nil {
		return nil, pod.Errorf(pod.ClassInvalid, convert.ReasonContainerConfig,
			"cannot resolve the mounts of container %s of pod %s: the spec has no such container", container, pod.KeyOf(p))
	}
	node := c.node()
	return convert.SubPaths(convert.ContainerInput{
		Pod: p, Container: spec, Kind: kind, Sandbox: Sandbox{IPs: podIPs}, Node: node, Objects: c.options.Objects, Files: c.options.Files,
	})
}

// recursiveReadOnly reports whether the container requests recursive read-only mounts and the runtime supports them. The
// result is not cached, because the runtime can be replaced by a version that silently ignores the field.
func (c *Client) recursiveReadOnly(ctx context.Context, p *corev1.Pod, container *corev1.Container) (bool, error) {
	wants := func(m corev1.VolumeMount) bool {
		return m.RecursiveReadOnly != nil && *m.RecursiveReadOnly != corev1.RecursiveReadOnlyDisabled
	}
	if !slices.ContainsFunc(container.VolumeMounts, wants) {
		return false, nil
	}
	handler, err := c.options.RuntimeHandler(p)
	if err != nil {
		return false, err
	}
	status, err := c.cri.Status(ctx, &runtimeapi.StatusRequest{})
	if err != nil {
		return false, wrapError(err, ReasonCreateContainer, "get the container runtime's features for container %s", container.Name)
	}
	return handlerFeatures(status, handler).GetRecursiveReadOnlyMounts(), nil
}
