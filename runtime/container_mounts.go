package runtime

import (
	"context"
	"encoding/json"
	"path"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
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
