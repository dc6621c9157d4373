package local

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/images/pullrecords"
)

// Changed is the result of Pin, Unpin or Remove.
type Changed struct {
	// Names are the affected names, normalized.
	Names []string
	// Image is the state before the change.
	Image Image
	// InUse means that a running container keeps the files of the removed image.
	InUse bool
}

// Pin protects an image from garbage collection. It pins the given name, or all names if given an ID.
func (c *Client) Pin(ctx context.Context, nameOrID string) (Changed, error) {
	image, name, err := c.find(ctx, nameOrID)
	if err != nil {
		return Changed{}, err
	}
	changed := Changed{Image: *image}
	for _, r := range image.records {
		if r.Name == name || name == "" && !image.isAlias(r) {
			if err := c.label(ctx, r, valuePinned); err != nil {
				return changed, fmt.Errorf("cannot pin image %s: %w", r.Name, err)
			}
			changed.Names = append(changed.Names, r.Name)
		}
	}
	return changed, nil
}

// isAlias reports whether a record only accompanies another name: the ID, or the digest name of an imported tag. A pin on it would
// keep the old content forever after the tag moves.
func (i *Image) isAlias(r images.Image) bool {
	if r.Name == i.ID {
		return len(i.records) > 1
	}
	return len(i.Names) > 0 && isImported(r) && r.Name == digestName(r)
}

// Unpin removes the pins from all names of an image.
func (c *Client) Unpin(ctx context.Context, nameOrID string) (Changed, error) {
	image, _, err := c.find(ctx, nameOrID)
	if err != nil {
		return Changed{}, err
	}
	changed := Changed{Image: *image}
	for _, r := range image.records {
		if r.Labels[labelPinned] == valuePinned {
			if err := c.label(ctx, r, ""); err != nil {
				return changed, fmt.Errorf("cannot unpin image %s: %w", r.Name, err)
			}
			changed.Names = append(changed.Names, r.Name)
		}
	}
	return changed, nil
}

// label pins one name for a command. An empty value removes the pin.
func (c *Client) label(ctx context.Context, r images.Image, value string) error {
	r.Labels = map[string]string{labelPinned: value, labelKeepPin: value}
	_, err := c.client.ImageService().Update(ctx, r, "labels."+labelPinned, "labels."+labelKeepPin)
	return err
}

// Remove removes a name, or all names if given an ID, and the image with its last name. A pinned or used image requires
// force.
func (c *Client) Remove(ctx context.Context, nameOrID string, force bool) (Changed, error) {
	image, name, err := c.find(ctx, nameOrID)
	if err != nil {
		return Changed{}, err
	}
	if !force {
		if err := image.removable(nameOrID); err != nil {
			return Changed{}, err
		}
	}
	toDelete, gone := image.recordsToDelete(name)
	changed := Changed{Image: *image}
	if gone {
		if changed.InUse, err = c.removeExitedContainers(ctx, image); err != nil {
			return changed, err
		}
	}
	for i, r := range toDelete {
		var options []images.DeleteOpt
		if i == len(toDelete)-1 {
			options = append(options, images.SynchronousDelete())
		}
		if err := c.client.ImageService().Delete(ctx, r, options...); err != nil && !errdefs.IsNotFound(err) {
			return changed, fmt.Errorf("cannot remove image %s: %w", r, err)
		}
		if r != image.ID {
			changed.Names = append(changed.Names, r)
		}
	}
	return changed, nil
}

// removeExitedContainers releases the unpacked layers of an image. A later pull would otherwise reuse them, even if they are
// damaged. It reports whether other containers remain.
func (c *Client) removeExitedContainers(ctx context.Context, image *Image) (inUse bool, err error) {
	list, err := c.runtime.ListContainers(ctx, &runtimeapi.ListContainersRequest{})
	if err != nil {
		return false, fmt.Errorf("cannot list the containers of image %s: %w", image.name(), err)
	}
	for _, container := range list.GetContainers() {
		switch ref := container.GetImageRef(); {
		case ref != image.ID && container.GetImageId() != image.ID && !slices.Contains(image.RepoDigests, ref):
		case container.GetState() != runtimeapi.ContainerState_CONTAINER_EXITED:
			inUse = true
		default:
			if _, err := c.runtime.RemoveContainer(ctx, &runtimeapi.RemoveContainerRequest{ContainerId: container.GetId()}); err != nil {
				return false, fmt.Errorf("cannot remove an exited container of image %s: %w", image.name(), err)
			}
		}
	}
	return inUse, nil
}

func (i *Image) removable(nameOrID string) error {
	switch pods := slices.Compact(printable.Strings(i.UsedBy)); {
	case len(pods) > 0 && i.UsedBy[0].Workload != "":
		return fmt.Errorf("cannot remove image %q: a good revision of %s needs it for a rollback; use --force to remove it anyway",
			nameOrID, strings.Join(pods, ", "))
	case len(pods) > 0:
		return fmt.Errorf("cannot remove image %q: it is used by %s; delete the pod first, or use --force to have it pulled again",
			nameOrID, strings.Join(pods, ", "))
	case i.Pinned:
		return fmt.Errorf("cannot remove image %q: it is pinned; unpin it first (nodelet images unpin %s), or use --force", nameOrID, nameOrID)
	}
	return nil
}

// recordsToDelete returns the records to delete for a name, in order, and whether none remains. The digest and ID records that
// pulls and imports create are deleted with the last tag.
func (i *Image) recordsToDelete(name string) (toDelete []string, gone bool) {
	var rest []string
	for _, r := range i.records {
		switch {
		case name == "" || r.Name == name:
			toDelete = append(toDelete, r.Name)
		case r.Name != i.ID:
			rest = append(rest, r.Name)
		}
	}
	if name == "" {
		return toDelete, true
	}
	tagged := func(repo string) bool {
		return slices.ContainsFunc(rest, func(n string) bool { return !strings.Contains(n, "@") && pullrecords.Repository(n) == repo })
	}
	var left []string
	for _, n := range rest {
		if strings.Contains(n, "@") && pullrecords.Repository(n) == pullrecords.Repository(name) && !tagged(pullrecords.Repository(n)) {
			toDelete = append(toDelete, n)
		} else {
			left = append(left, n)
		}
	}
	if len(left) == 0 && slices.ContainsFunc(i.records, func(r images.Image) bool { return r.Name == i.ID }) {
		toDelete = append(toDelete, i.ID)
	}
	return toDelete, len(left) == 0
}

func (c *Client) find(ctx context.Context, nameOrID string) (*Image, string, error) {
	list, err := c.List(ctx)
	if err != nil {
		return nil, "", err
	}
	return resolve(list, nameOrID)
}
