package source

import (
	"iter"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// containersOf yields all containers that a Pod, a workload or a SidecarSet declares, with their paths.
func containersOf(o objects.Object) iter.Seq2[*field.Path, *corev1.Container] {
	return func(yield func(*field.Path, *corev1.Container) bool) {
		if set, ok := o.(*kruise.SidecarSet); ok {
			kruise.ContainerPaths(set)(func(path *field.Path, c *kruise.Container) bool { return yield(path, &c.Container) })
			return
		}
		template := podGroupOf(o).template
		if template == nil {
			return
		}
		spec, path := &template.Spec, apis.PodSpecPath(o)
		ephemeral := func(path *field.Path, c *corev1.EphemeralContainer) bool {
			return yield(path, (*corev1.Container)(&c.EphemeralContainerCommon))
		}
		_ = yieldAll(path.Child("initContainers"), spec.InitContainers, yield) && yieldAll(path.Child("containers"), spec.Containers, yield) &&
			yieldAll(path.Child("ephemeralContainers"), spec.EphemeralContainers, ephemeral)
	}
}

// yieldAll yields the items of a list, and reports whether the consumer wants more.
func yieldAll[T any](path *field.Path, list []T, yield func(*field.Path, *T) bool) bool {
	for i := range list {
		if !yield(path.Index(i), &list[i]) {
			return false
		}
	}
	return true
}
