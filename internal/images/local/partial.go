package local

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	"google.golang.org/grpc/metadata"

	"nodelet.dev/nodelet/internal/images/pullprogress"
)

// containerd continues a partial layer for as long as a lease holds it, but its own lease ends with the pull. A pull that names
// a lease in its request uses that one instead.

const (
	// labelPartial marks such a lease. Its value is the name of the image.
	labelPartial = "nodelet.dev/partial-download"
	// partialLifetime is when containerd removes a partial download that no agent has removed.
	partialLifetime = 7 * 24 * time.Hour
)

// The types of the resources of a lease.
const resourceContent, resourceIngest = "content", "ingests"

func partialLease(image string) leases.Lease {
	return leases.Lease{ID: fmt.Sprintf("nodelet-pull-%.16x", sha256.Sum256([]byte(pullprogress.FullName(image))))}
}

// KeepPartial returns the context for a CRI pull whose downloads stay until [Client.DropPartial].
func (c *Client) KeepPartial(ctx context.Context, image string) (context.Context, error) {
	id := partialLease(image).ID
	_, err := c.client.LeasesService().Create(ctx,
		leases.WithID(id), leases.WithLabels(map[string]string{labelPartial: image}), leases.WithExpiration(partialLifetime))
	if err != nil && !errdefs.IsAlreadyExists(err) {
		return ctx, fmt.Errorf("cannot create a lease for image %s: %w", image, err)
	}
	return metadata.AppendToOutgoingContext(ctx, leases.GRPCHeader, id), nil
}

// DropPartial releases the downloads of an image. With wait, it returns when containerd has removed those that no image uses.
func (c *Client) DropPartial(ctx context.Context, image string, wait bool) error {
	var options []leases.DeleteOpt
	if wait {
		options = append(options, leases.SynchronousDelete)
	}
	if err := c.client.LeasesService().Delete(ctx, partialLease(image), options...); err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("cannot remove the partial download of image %s: %w", image, err)
	}
	return nil
}

// PartialBytes returns how much of an image has arrived, or 0 unless its download was cut within a layer.
func (c *Client) PartialBytes(ctx context.Context, image string) int64 {
	held, _ := c.client.LeasesService().ListResources(ctx, partialLease(image)) // there is no lease after a complete pull
	var partial, complete int64
	for _, r := range held { // what cannot be read counts as nothing
		switch r.Type {
		case resourceIngest:
			status, _ := c.client.ContentStore().Status(ctx, r.ID)
			partial += status.Offset
		case resourceContent:
			info, _ := c.client.ContentStore().Info(ctx, digest.Digest(r.ID))
			complete += info.Size
		}
	}
	if partial == 0 {
		return 0
	}
	return partial + complete
}

// DropPartials removes the partial downloads that drop selects by their image and the time of their first attempt.
func (c *Client) DropPartials(ctx context.Context, drop func(image string, since time.Time) bool) error {
	list, err := c.client.LeasesService().List(ctx, fmt.Sprintf("labels.%q", labelPartial))
	for _, lease := range list {
		if image := lease.Labels[labelPartial]; drop(image, lease.CreatedAt) {
			err = errors.Join(err, c.DropPartial(ctx, image, true))
		}
	}
	return err
}

// IsCorruptDownload reports whether a pull has failed because of the bytes that it has kept, as after a power cut. containerd
// would try them again and again, and reports that only as text.
func IsCorruptDownload(err error) bool {
	return err != nil && (strings.Contains(err.Error(), "unexpected commit") || strings.Contains(err.Error(), "failed to extract layer"))
}

// Blobs returns the digests of what the present download of an image has completed.
func (c *Client) Blobs(ctx context.Context, image string) (digests []string) {
	held, _ := c.client.LeasesService().ListResources(ctx, partialLease(image)) // there is none before the pull
	for _, r := range held {
		if r.Type == resourceContent {
			digests = append(digests, r.ID)
		}
	}
	return digests
}

// DropPulled removes the names that a pull has created for one of its blobs since it began, and then releases its downloads.
// Names that are older belong to an image that was on the node before.
func (c *Client) DropPulled(ctx context.Context, image string, began time.Time) error {
	blobs := c.Blobs(ctx, image)
	list, err := c.client.ImageService().List(ctx)
	for _, record := range list {
		if slices.Contains(blobs, record.Target.Digest.String()) && !record.CreatedAt.Before(began) {
			err = errors.Join(err, c.client.ImageService().Delete(ctx, record.Name))
		}
	}
	return errors.Join(err, c.DropPartial(ctx, image, true))
}
