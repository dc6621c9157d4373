package local

import (
	"bytes"
	"context"
	"fmt"
	goruntime "runtime"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// sandboxPullTimeout is short, because the sandbox image is small.
const sandboxPullTimeout = 30 * time.Second

// AddSandboxImage pulls and pins the pause image. If the pull fails, it imports the built-in one.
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

// RemoveSandboxImage removes the pause image, if it exists. Running pods are unaffected.
func (c *Client) RemoveSandboxImage(ctx context.Context, name string) error {
	present, err := c.images.ImageStatus(ctx, &runtimeapi.ImageStatusRequest{Image: &runtimeapi.ImageSpec{Image: name}})
	if err != nil {
		return fmt.Errorf("cannot look up %s: %w", name, err)
	}
	if present.GetImage() == nil {
		return nil
	}
	_, err = c.Remove(ctx, name, true)
	return err
}
