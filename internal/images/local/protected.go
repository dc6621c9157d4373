package local

import (
	"context"
	"fmt"
)

// ProtectedImages returns the pinned images and the images of all sandboxes, including stopped ones. containerd 1.6 reports
// neither through CRI.
func (c *Client) ProtectedImages(ctx context.Context) (pinned, sandboxes []string, err error) {
	list, err := c.client.ImageService().List(ctx, `labels."`+labelPinned+`"==`+valuePinned)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot list the pinned images of containerd: %w", err)
	}
	for i := range list {
		pinned = append(pinned, list[i].Name)
	}
	containers, err := c.client.ContainerService().List(ctx, labelSandbox)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot list the sandboxes of containerd: %w", err)
	}
	for i := range containers {
		sandboxes = append(sandboxes, containers[i].Image)
	}
	return pinned, sandboxes, nil
}

// WasImported reports whether an image was imported under a name, and not pulled
// under it since.
func (c *Client) WasImported(ctx context.Context, name string) (bool, error) {
	image, found, err := c.lookup(ctx, name)
	return found && isImported(image), err
}
