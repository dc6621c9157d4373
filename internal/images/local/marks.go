package local

import (
	"context"
	"fmt"
	"strings"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
)

// Marks are what is noted at the name of an image: that it is pinned, and which
// archives brought it. They are labels, and each pull of the name takes them away,
// on all versions of containerd: what is to outlive a pull is read before it and
// restored after it.
type Marks map[string]string

func isMark(label string) bool {
	return label == labelPinned || label == labelImported || strings.HasPrefix(label, labelArchive)
}

// called returns the image that a name means now.
func (c *Client) called(ctx context.Context, name string) (image images.Image, found bool, err error) {
	full, err := reference.ParseDockerRef(name)
	if err != nil {
		return image, false, fmt.Errorf("cannot look for image %q: the name is not valid: %w", name, err)
	}
	image, err = c.client.ImageService().Get(ctx, full.String())
	if errdefs.IsNotFound(err) {
		return image, false, nil
	}
	if err != nil {
		return image, false, fmt.Errorf("cannot look for image %s: %w", full, err)
	}
	return image, true, nil
}

// Marks returns what is noted at a name, nothing for one that is not there.
func (c *Client) Marks(ctx context.Context, name string) (Marks, error) {
	image, found, err := c.called(ctx, name)
	if !found {
		return nil, err
	}
	marks := Marks{}
	for label, value := range image.Labels {
		if isMark(label) && value != "" {
			marks[label] = value
		}
	}
	return marks, nil
}

// Restore notes at a name again what it lacks of marks. The name may mean other
// content by now: a pin is the name's, an archive is imported once, and that
// content was imported counts only while the name means it.
func (c *Client) Restore(ctx context.Context, name string, marks Marks) error {
	image, found, err := c.called(ctx, name)
	if !found {
		return err // the marks are gone with it, if there is no error
	}
	labels := map[string]string{}
	var fields []string
	for label, value := range marks {
		if isMark(label) && image.Labels[label] == "" {
			labels[label] = value
			fields = append(fields, "labels."+label)
		}
	}
	if len(fields) == 0 {
		return nil
	}
	image.Labels = labels
	if _, err := c.client.ImageService().Update(ctx, image, fields...); err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("cannot pin image %s again after a pull: %w", image.Name, err)
	}
	return nil
}
