package pod

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// CodeSources returns what supplies a container with code besides its own image: the image volumes that it mounts, and the earlier
// init containers that can write to an emptyDir which it mounts. Injected containers belong to the revision of their SidecarSet.
func CodeSources(spec *corev1.PodSpec, c *corev1.Container) (imageVolumes []string, inits []*corev1.Container) {
	for _, m := range c.VolumeMounts {
		switch v, found := FindVolume(spec, m.Name); {
		case !found || Injected(c):
		case v.Image != nil:
			imageVolumes = append(imageVolumes, v.Image.Reference)
		case IsEmptyDir(v):
			for i := 0; i < len(spec.InitContainers) && spec.InitContainers[i].Name != c.Name; i++ {
				if init := &spec.InitContainers[i]; KindOf(spec, init.Name) == KindInit && !Injected(init) && writesVolume(init, v.Name) {
					inits = append(inits, init)
				}
			}
		}
	}
	slices.Sort(imageVolumes)
	return slices.Compact(imageVolumes), inits
}

// ImagesOf lists the images whose code a container runs: its own as CONTAINER=IMAGE, and each of its [CodeSources] as CONTAINER+IMAGE.
func ImagesOf(spec *corev1.PodSpec, c *corev1.Container) []string {
	images, inits := CodeSources(spec, c)
	for _, init := range inits {
		imageVolumes, _ := CodeSources(spec, init)
		images = append(append(images, init.Image), imageVolumes...)
	}
	for i := range images {
		images[i] = c.Name + "+" + images[i]
	}
	return append(images, OwnImage(c.Name, c.Image))
}

// OwnImage returns the entry of [ImagesOf] for a container's own image.
func OwnImage(container, image string) string { return container + "=" + image }

// SplitImage splits an entry of [ImagesOf]. Nodelet 0.6.0 and earlier stored only the image.
func SplitImage(entry string) (container, image string) {
	i := strings.IndexAny(entry, "=+")
	return entry[:max(i, 0)], entry[i+1:]
}

// NewImages returns the images of the entries of [ImagesOf] that known lacks. Each container is compared with itself, or with all
// containers if known lacks its name. A list from nodelet 0.6.0 says nothing about code sources, so they are not new.
func NewImages(entries, known []string) (images []string) {
	for _, entry := range entries {
		container, image := SplitImage(entry)
		isListed, isElsewhere := false, false
		for _, other := range known {
			otherContainer, otherImage := SplitImage(other)
			isListed = isListed || otherContainer == container
			isElsewhere = isElsewhere || otherImage == image || otherContainer == "" && strings.HasPrefix(entry, container+"+")
		}
		if !slices.Contains(known, entry) && (isListed || !isElsewhere) {
			images = append(images, image)
		}
	}
	return images
}
