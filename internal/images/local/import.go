package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/images/archive"
	"github.com/containerd/containerd/v2/pkg/archive/compression"
	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host"
)

// ImportOptions configures Import.
type ImportOptions struct {
	// Name is the repository, with an optional tag, for an image that has no name or only a tag in the archive.
	Name string
	// Pin protects the images from garbage collection.
	Pin bool
	// Archive, if set, is recorded in the images' labels.
	Archive *Archive
}

// Imported is an image that was imported.
type Imported struct {
	Name      string `json:"name"`
	Digest    string `json:"digest"`
	SizeBytes int64  `json:"sizeBytes"`
	Pinned    bool   `json:"pinned"`
}

// Import imports an OCI layout or a docker save archive (tar, optionally with gzip or zstd), unpacks the images for
// this platform, and waits until CRI lists them. An invalid archive yields an *ArchiveError and changes nothing.
func (c *Client) Import(ctx context.Context, r io.Reader, o ImportOptions) (imported []Imported, err error) {
	if o.Name != "" {
		if _, err := reference.ParseNormalizedNamed(o.Name); err != nil {
			return nil, fmt.Errorf("cannot import under the name %q: %w", o.Name, err)
		}
	}
	ctx, release, err := c.client.WithLease(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot import: no lease from containerd: %w", err)
	}
	defer func() {
		// If ctx is done, the release fails and the lease expires later.
		if failure := release(ctx); failure != nil && err == nil {
			err = fmt.Errorf("cannot release the import's lease: %w", failure)
		}
	}()
	from := &trackedReader{reader: r}
	named, err := c.load(ctx, from, o.Name)
	if err != nil {
		return nil, err
	}
	for i := range named {
		if err := c.unpack(ctx, named[i]); err != nil {
			return nil, importFailed(fmt.Errorf("%s: %w", named[i].Name, err), from)
		}
	}
	if err := c.flush(); err != nil { // before a name lets a pod use the images
		return nil, err
	}
	for i := range named {
		done, err := c.register(ctx, named[i], o, len(named))
		if err != nil {
			return imported, err
		}
		imported = append(imported, done)
	}
	return imported, c.waitForCRI(ctx, named)
}

// load writes an archive to the content store and returns its images. Only the lease references the content so far.
func (c *Client) load(ctx context.Context, from *trackedReader, name string) ([]images.Image, error) {
	plain, err := compression.DecompressStream(from)
	if err != nil {
		return nil, importFailed(err, from)
	}
	defer func() { _ = plain.Close() }()
	decompressed := &trackedReader{reader: plain}
	store := c.client.ContentStore()
	index, err := archive.ImportIndex(ctx, store, decompressed)
	if err == nil {
		// The checksum of a compressed archive comes after the end of the tar.
		_, err = io.Copy(io.Discard, decompressed)
	}
	if from.err == nil {
		from = decompressed
	}
	if err != nil {
		return nil, importFailed(err, from)
	}
	text, err := content.ReadBlob(ctx, store, index)
	if err != nil {
		return nil, importFailed(err, from)
	}
	var list ocispec.Index
	if err := json.Unmarshal(text, &list); err != nil {
		return nil, badArchive("cannot import: the archive's index.json is not valid: %w", err)
	}
	named, err := c.selectImages(ctx, list.Manifests, name)
	if err != nil {
		return nil, err
	}
	// Set the GC labels, so that a named image keeps its blobs. Like a pull, follow only the best platform: an index may also list
	// others that this machine can run, such as linux/386, without their blobs.
	handler := images.SetChildrenLabels(store, images.ChildrenHandler(store))
	handler = images.LimitManifests(images.FilterPlatforms(handler, c.platform), c.platform, 1)
	for i := range named {
		if err := images.WalkNotEmpty(ctx, handler, named[i].Target); err != nil {
			return nil, importFailed(fmt.Errorf("%s: %w", named[i].Name, err), from)
		}
	}
	return named, nil
}

// unpack unpacks the image for CRI's snapshotter, which also verifies its layers.
func (c *Client) unpack(ctx context.Context, i images.Image) error {
	return containerd.NewImageWithPlatform(c.client, i, c.platform).Unpack(ctx, c.snapshotter)
}

// register creates or updates the image record, keeping existing labels such as a pin. It must not set CRI's own label,
// because CRI registers only images that lack it.
func (c *Client) register(ctx context.Context, i images.Image, o ImportOptions, count int) (Imported, error) {
	fields := []string{"target"}
	i.Labels = map[string]string{labelImported: i.Target.Digest.String()}
	if o.Pin {
		i.Labels[labelPinned] = valuePinned
	}
	if o.Archive != nil {
		i.Labels[o.Archive.label()] = o.Archive.value(count)
	}
	store := c.client.ImageService()
	before, _ := store.Get(ctx, i.Name) // a missing image has no labels
	pinnedBefore := before.Labels[labelPinned] == valuePinned && len(archiveNames(before.Labels)) == 0
	if pinnedBefore || o.Pin && o.Archive == nil {
		i.Labels[labelKeepPin] = valuePinned
	}
	for key := range i.Labels {
		fields = append(fields, "labels."+key)
	}
	stored, err := store.Update(ctx, i, fields...)
	if errdefs.IsNotFound(err) {
		stored, err = store.Create(ctx, i)
	}
	if err != nil {
		return Imported{}, fmt.Errorf("cannot name the imported image %s: %w", i.Name, err)
	}
	size, err := containerd.NewImageWithPlatform(c.client, stored, c.platform).Size(ctx)
	if err != nil {
		return Imported{}, fmt.Errorf("cannot get the size of the imported image %s: %w", i.Name, err)
	}
	return Imported{Name: i.Name, Digest: i.Target.Digest.String(), SizeBytes: size, Pinned: stored.Labels[labelPinned] == valuePinned}, nil
}

// waitForCRI waits until CRI, which learns of images through events, lists them.
func (c *Client) waitForCRI(ctx context.Context, named []images.Image) error {
	ctx, cancel := context.WithTimeout(ctx, criSyncTimeout)
	defer cancel()
	for i := range named {
		if err := c.waitForCRIName(ctx, named[i].Name, ""); err != nil {
			return err
		}
	}
	return nil
}

// waitForCRIName waits until CRI resolves a name to the image with an ID, or to any image if the ID is "".
func (c *Client) waitForCRIName(ctx context.Context, name, id string) error {
	for {
		status, err := c.images.ImageStatus(ctx, &runtimeapi.ImageStatusRequest{Image: &runtimeapi.ImageSpec{Image: name}})
		if image := status.GetImage(); image != nil && (id == "" || image.GetId() == id) {
			return nil
		}
		if !host.Sleep(ctx, criSyncPeriod) {
			return errors.Join(fmt.Errorf("cannot use image %s yet: containerd has it, and its CRI service does not show it", name), err)
		}
	}
}
