package fakecri

import (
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
