package pod

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubectl/pkg/util/fieldpath"
	"k8s.io/kubectl/pkg/util/resource"
)

// ResourceValue resolves a resourceFieldRef. A missing limit is that of the pod, or else the node's allocatable.
func ResourceValue(p *corev1.Pod, ref *corev1.ResourceFieldSelector, allocatable corev1.ResourceList) (string, error) {
	c, _ := Find(&p.Spec, ref.ContainerName)
	if c == nil {
		return "", fmt.Errorf("containerName %q is not in the pod", ref.ContainerName)
	}
	resolved := *c
	resolved.Resources.Limits = corev1.ResourceList{}
	defaulted := []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourceEphemeralStorage}
	for _, name := range defaulted {
		if q, ok := allocatable[name]; ok {
			resolved.Resources.Limits[name] = q
		}
		if p.Spec.Resources != nil {
			if q, ok := p.Spec.Resources.Limits[name]; ok {
				resolved.Resources.Limits[name] = q
			}
		}
	}
	for name, q := range c.Resources.Limits {
		if !q.IsZero() || !slices.Contains(defaulted, name) {
			resolved.Resources.Limits[name] = q
		}
	}
	return resource.ExtractContainerResourceValue(ref, &resolved)
}

// StartupDownwardAPIValues returns the labels and resources that a container reads from the downward API only when it starts: through
// variables and subPath mounts or, for a regular init container, through any mount. No other field can change in place.
func StartupDownwardAPIValues(p *corev1.Pod, c *corev1.Container) []string {
	var values []string
	for _, ref := range startRefs(p, c) {
		if value, ok := labelValue(p, ref.FieldRef); ok {
			values = append(values, value)
		} else if ref.ResourceFieldRef != nil {
			selector := *ref.ResourceFieldRef
			selector.ContainerName = cmp.Or(selector.ContainerName, c.Name)
			value, _ := ResourceValue(p, &selector, nil) // creating the container reports an invalid reference
			values = append(values, value)
		}
	}
	return values
}

// StartupDownwardAPILabels returns the StartupDownwardAPIValues that are labels.
func StartupDownwardAPILabels(p *corev1.Pod, c *corev1.Container) []string {
	var values []string
	for _, ref := range startRefs(p, c) {
		if value, ok := labelValue(p, ref.FieldRef); ok {
			values = append(values, value)
		}
	}
	return values
}

func labelValue(p *corev1.Pod, ref *corev1.ObjectFieldSelector) (value string, isLabel bool) {
	if ref == nil || !strings.HasPrefix(ref.FieldPath, "metadata.labels") {
		return "", false
	}
	value, _ = fieldpath.ExtractFieldPathAsString(p, ref.FieldPath) // validation has checked the path
	return value, true
}

// startRefs returns the downward API references that are resolved only at container start. Environment variables are
// represented as files without a path.
func startRefs(p *corev1.Pod, c *corev1.Container) (refs []corev1.DownwardAPIVolumeFile) {
	for i := range c.Env {
		if from := c.Env[i].ValueFrom; from != nil {
			refs = append(refs, corev1.DownwardAPIVolumeFile{FieldRef: from.FieldRef, ResourceFieldRef: from.ResourceFieldRef})
		}
	}
	for i := range c.VolumeMounts {
		m := &c.VolumeMounts[i]
		if m.SubPath == "" && m.SubPathExpr == "" && KindOf(&p.Spec, c.Name) != KindInit {
			continue
		}
		for _, file := range downwardFiles(&p.Spec, m.Name) {
			if sub := path.Clean(m.SubPath); sub == "." || strings.HasPrefix(path.Clean(file.Path)+"/", sub+"/") {
				refs = append(refs, file)
			}
		}
	}
	return refs
}

func downwardFiles(spec *corev1.PodSpec, volume string) (files []corev1.DownwardAPIVolumeFile) {
	for i := range spec.Volumes {
		switch v := &spec.Volumes[i]; {
		case v.Name != volume:
		case v.DownwardAPI != nil:
			files = v.DownwardAPI.Items
		case v.Projected != nil:
			for _, source := range v.Projected.Sources {
				if source.DownwardAPI != nil {
					files = append(files, source.DownwardAPI.Items...)
				}
			}
		}
	}
	return files
}
