package local

import (
	"context"
	"fmt"
)

// Held returns the names of the images that are pinned, and of those that the
// sandboxes were made from, dead ones too. CRI tells neither of containerd 1.6.
func (c *Client) Held(ctx context.Context) (pinned, sandboxes []string, err error) {
	list, err := c.client.ImageService().List(ctx, `labels."`+labelPinned+`"==`+valuePinned)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot list the pinned images of containerd: %w", err)
	}
	for i := range list {
		pinned = append(pinned, list[i].Name)
	}
	boxes, err := c.client.ContainerService().List(ctx, labelSandbox)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot list the sandboxes of containerd: %w", err)
	}
	for i := range boxes {
		sandboxes = append(sandboxes, boxes[i].Image)
	}
	return pinned, sandboxes, nil
}

// WasImported reports whether an image was imported under a name, and not pulled
// under it since.
func (c *Client) WasImported(ctx context.Context, name string) (bool, error) {
	image, found, err := c.called(ctx, name)
	return found && image.Labels[labelImported] == image.Target.Digest.String(), err
}
