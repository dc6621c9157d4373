package runtime

import (
	"cmp"
	"context"
	"encoding/json"
	"path"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// ContainerMounts describes the mounts of a container. Each map leads from a cleaned path in the container to the host path.
type ContainerMounts struct {
	// Requested are the mounts that the container was created with.
	Requested map[string]string
	// Anonymous are the directories that containerd has added for the VOLUME instructions of the image. containerd deletes them with
	// the container.
	Anonymous map[string]string
}

// ContainerMounts returns the mounts of a container. They do not change while the container exists.
func (c *Client) ContainerMounts(ctx context.Context, id string) (ContainerMounts, error) {
	response, err := c.cri.ContainerStatus(ctx, &runtimeapi.ContainerStatusRequest{ContainerId: id, Verbose: true})
	if err != nil {
		return ContainerMounts{}, wrapError(err, "", "inspect the mounts of container %s", id)
	}
	out := ContainerMounts{Requested: map[string]string{}, Anonymous: anonymousVolumes(id, response.GetInfo()["info"])}
	for _, m := range response.GetStatus().GetMounts() {
		out.Requested[path.Join("/", m.GetContainerPath())] = m.GetHostPath()
	}
	return out, nil
}

// DeclaredVolumes returns the cleaned paths of an image's VOLUME instructions, if the runtime reports them. The result is cached, because
// references are immutable.
func (c *Client) DeclaredVolumes(ctx context.Context, imageRef string) ([]string, error) {
	cached, _ := c.images.declaredVolumes.Get(imageRef)
	if paths, found := cached.([]string); found {
		return paths, nil
	}
	request := &runtimeapi.ImageStatusRequest{Image: &runtimeapi.ImageSpec{Image: imageRef}, Verbose: true}
	response, err := c.images.cri.ImageStatus(ctx, request)
	if err != nil {
		return nil, wrapError(err, ReasonInspectImage, "look up image %q", imageRef)
	}
	if response.GetImage() == nil {
		return nil, pod.Errorf(pod.ClassNotFound, ReasonCreateContainer, "cannot use image %q: it is not on this node", imageRef)
	}
	var info struct {
		ImageSpec struct {
			Config struct{ Volumes map[string]struct{} }
		}
	}
	_ = json.Unmarshal([]byte(response.GetInfo()["info"]), &info) // CRI does not require this format
	var paths []string
	for declared := range info.ImageSpec.Config.Volumes {
		paths = append(paths, path.Join("/", declared))
	}
	c.images.declaredVolumes.Add(imageRef, paths)
	return paths, nil
}

// WithAnonymousVolumes calls f with the anonymous volumes that a container would get, as in [ContainerMounts]. CRI offers no other way to
// read an image's files, so it creates a draft of the container, and removes the draft once f has returned. A draft that a crash or an
// error leaves behind is never started.
func (c *Client) WithAnonymousVolumes(ctx context.Context, r ContainerRequest, f func(dirs map[string]string) error) error {
	id, err := c.createContainer(ctx, r, true)
	if err != nil {
		return err
	}
	mounts, err := c.ContainerMounts(ctx, id)
	if err == nil {
		err = f(mounts.Anonymous)
	}
	return cmp.Or(err, c.RemoveContainer(ctx, id))
}

// anonymousVolumes reads the OCI spec in a verbose status. The image's configuration is not a reliable source, because
// containerd can be set to ignore an image's volumes.
func anonymousVolumes(id, verboseStatus string) map[string]string {
	var info struct {
		RuntimeSpec struct {
			Mounts []struct{ Source, Destination string }
		}
	}
	_ = json.Unmarshal([]byte(verboseStatus), &info) // CRI does not require this format
	out := map[string]string{}
	for _, m := range info.RuntimeSpec.Mounts {
		if strings.HasSuffix(path.Dir(m.Source), "/"+id+"/volumes") {
			out[path.Join("/", m.Destination)] = m.Source
		}
	}
	return out
}
