package fakecri

import (
	"encoding/json"
	"os"
	"path"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// validateImageMountsLocked validates a new container's image volumes as containerd does.
func (s *Server) validateImageMountsLocked(mounts []*runtimeapi.Mount) error {
	for _, m := range mounts {
		image := m.GetImage().GetImage()
		switch {
		case m.GetImage() == nil:
		case s.options.Flavor == Containerd16: // ignores the Image field
			return status.Errorf(codes.Unknown, "cannot mount at %q: the host path is empty", m.GetContainerPath())
		case m.GetHostPath() != "":
			return status.Errorf(codes.Unknown, "cannot mount at %q: host path and image are mutually exclusive", m.GetContainerPath())
		case !m.GetReadonly():
			return status.Errorf(codes.Unknown, "cannot mount image %q at %q: it must be read-only", image, m.GetContainerPath())
		case image == "":
			return status.Errorf(codes.Unknown, "cannot mount at %q: the image has no name", m.GetContainerPath())
		case s.resolveImageLocked(image) == nil:
			return status.Errorf(codes.NotFound, "cannot mount image %q at %q: the image is not present", image, m.GetContainerPath())
		}
	}
	return nil
}

// ociMount is a mount in the OCI spec of a verbose status.
type ociMount struct {
	Source      string `json:"source"`
	Destination string `json:"destination"`
}

// anonymousVolumes returns the mounts that containerd adds to a container. Each source is in <id>/volumes, as with containerd.
func (i *image) anonymousVolumes(id string, mounts []*runtimeapi.Mount) (out []ociMount) {
	for at, dir := range i.volumes {
		if slices.ContainsFunc(mounts, func(m *runtimeapi.Mount) bool { return path.Clean(m.GetContainerPath()) == path.Clean(at) }) {
			continue
		}
		source := path.Join(dir+".containers", id, "volumes", "anonymous")
		_ = os.CopyFS(source, os.DirFS(dir)) // a client must handle a directory that it cannot see
		out = append(out, ociMount{source, at})
	}
	return out
}

func (i *image) verboseInfo() string {
	volumes := map[string]struct{}{}
	for at := range i.volumes {
		volumes[at] = struct{}{}
	}
	text, _ := json.Marshal(volumes) // strings always encode
	return `{"imageSpec":{"config":{"Volumes":` + string(text) + `}}}`
}
