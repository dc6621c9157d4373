package local

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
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
	err = c.GuardedPull(ctx, name, func() error {
		_, err := c.images.PullImage(pulling, &runtimeapi.PullImageRequest{Image: &runtimeapi.ImageSpec{Image: name}})
		return err
	})
	if err != nil {
		return true, c.ImportSandboxImage(ctx, name)
	}
	_, err = c.Pin(ctx, name)
	return false, err
}

// ImportSandboxImage imports and pins the built-in pause image under a name.
func (c *Client) ImportSandboxImage(ctx context.Context, name string) error {
	archive, err := pauseArchive(name, goruntime.GOARCH)
	if err != nil {
		return err
	}
	_, err = c.Import(ctx, bytes.NewReader(archive), ImportOptions{Pin: true})
	return err
}

var failedSandboxPull = regexp.MustCompile(`failed to pull image "([^"]+)"`)

// MissingSandboxImage returns the pause image whose failed pull has caused an error of RunPodSandbox, or "". containerd reports
// that only as text.
func MissingSandboxImage(err error) string {
	if err == nil {
		return ""
	}
	if match := failedSandboxPull.FindStringSubmatch(err.Error()); match != nil {
		return match[1]
	}
	return ""
}

// FlushSandboxImage makes the image of a sandbox durable if it has arrived after flushedUpTo. It returns the time for the next call.
func (c *Client) FlushSandboxImage(ctx context.Context, sandboxID string, flushedUpTo time.Time) (time.Time, error) {
	sandbox, err := c.client.ContainerService().Get(ctx, sandboxID)
	if err != nil {
		return flushedUpTo, fmt.Errorf("cannot look up sandbox %s: %w", sandboxID, err)
	}
	image, _, err := c.lookup(ctx, sandbox.Image)
	if !image.CreatedAt.After(flushedUpTo) {
		return flushedUpTo, err
	}
	return image.CreatedAt, c.flush()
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
