package local

import (
	"bytes"
	"context"
	"fmt"
	goruntime "runtime"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// sandboxPullTimeout is how long a registry has to give the sandbox image, which is small.
const sandboxPullTimeout = 30 * time.Second

// AddSandboxImage gets the image of the process that holds the namespaces of a pod: from its
// registry, or from this program if that does not answer. It is pinned, as all pods need it.
func (c *Client) AddSandboxImage(ctx context.Context, name string) (built bool, err error) {
	pulling, cancel := context.WithTimeout(ctx, sandboxPullTimeout)
	defer cancel()
	if _, err = c.images.PullImage(pulling, &runtimeapi.PullImageRequest{Image: &runtimeapi.ImageSpec{Image: name}}); err == nil {
		_, err = c.Pin(ctx, name)
		return false, err
	}
	archive, err := pauseArchive(name, goruntime.GOARCH)
	if err != nil {
		return true, err
	}
	_, err = c.Import(ctx, bytes.NewReader(archive), ImportOptions{Pin: true})
	return true, err
}

// RemoveSandboxImage removes it again. Pods that use it run on. It is no error if it is not there.
func (c *Client) RemoveSandboxImage(ctx context.Context, name string) error {
	there, err := c.images.ImageStatus(ctx, &runtimeapi.ImageStatusRequest{Image: &runtimeapi.ImageSpec{Image: name}})
	if err != nil {
		return fmt.Errorf("cannot look up %s: %w", name, err)
	}
	if there.GetImage() == nil {
		return nil
	}
	_, err = c.Remove(ctx, name, true)
	return err
}
