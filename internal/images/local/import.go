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
	"github.com/distribution/reference"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host"
)

// indexBytesMax limits an archive's index.json, which is read into memory. A small compressed archive can hold gigabytes of it.
const indexBytesMax = 10 << 20

// ImportOptions configures Import.
type ImportOptions struct {
	// Name is the repository, with an optional tag, for an image that has no name or only a tag in the archive.
	Name string
	// Pin protects the images from garbage collection.
	Pin bool
	// Archive, if set, is recorded in the images' labels.
	Archive *Archive
	// Repeated means that this version of Archive has been imported before, so the import only restores missing names.
	Repeated bool
}

// Imported is an image that was imported.
type Imported struct {
	Name      string `json:"name"`
	Digest    string `json:"digest"`
	SizeBytes int64  `json:"sizeBytes"`
	Pinned    bool   `json:"pinned"`
	// Archive is the name of [ImportOptions.Archive].
	Archive string `json:"-"`
}

// Import imports an OCI layout or a docker save archive (tar, optionally with gzip or zstd), unpacks the images for
// this platform, and waits until CRI lists them. An invalid archive yields an *ArchiveError and changes nothing.
func (c *Client) Import(ctx context.Context, r io.Reader, o ImportOptions) ([]Imported, error) {
	return c.ImportBatch(ctx, func(add AddFunc) error { return add(r, o) })
}

// AddFunc verifies and unpacks one archive of a batch. After an error, the batch does not contain that archive.
type AddFunc func(r io.Reader, o ImportOptions) error

// ImportBatch is [Client.Import] for the archives that fill adds, oldest first. It names the images only after fill has succeeded,
// so that no pod starts from a build that a later archive replaces. It returns the names that it has set.
func (c *Client) ImportBatch(ctx context.Context, fill func(AddFunc) error) (imported []Imported, err error) {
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
	var batch []candidate
	err = fill(func(r io.Reader, o ImportOptions) error {
		unpacked, err := c.unpackArchive(ctx, r, o)
		batch = append(batch, unpacked...)
		return err
	})
	if err != nil || len(batch) == 0 {
		return nil, err
	}
	if err := c.flush(); err != nil { // before a name lets a pod use the images
		return nil, err
	}
	if imported, err = c.register(ctx, batch); err != nil {
		return imported, err
	}
	return imported, c.waitForCRI(ctx, batch)
}

func (c *Client) unpackArchive(ctx context.Context, r io.Reader, o ImportOptions) (unpacked []candidate, err error) {
	if o.Name != "" {
		if _, err := reference.ParseNormalizedNamed(o.Name); err != nil {
			return nil, fmt.Errorf("cannot import under the name %q: %w", o.Name, err)
		}
	}
	from := &trackedReader{reader: r}
	named, err := c.load(ctx, from, o.Name)
	if err != nil {
		return nil, err
	}
	for i := range named {
		size, err := c.unpack(ctx, named[i])
		if err != nil {
			return nil, importFailed(fmt.Errorf("%s: %w", named[i].Name, err), from)
		}
		unpacked = append(unpacked, candidate{image: named[i], options: o, size: size, count: len(named)})
	}
	return unpacked, nil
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
	manifests, err := readIndex(ctx, store, index)
	if err != nil {
		return nil, err
	}
	named, err := c.selectImages(ctx, manifests, name)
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

// readIndex returns the entries of an archive's index.json.
func readIndex(ctx context.Context, store content.Provider, index ocispec.Descriptor) ([]ocispec.Descriptor, error) {
	if index.Size > indexBytesMax {
		return nil, badArchive("cannot import: the archive's index.json is larger than %d MiB", indexBytesMax>>20)
	}
	text, err := content.ReadBlob(ctx, store, index)
	if err != nil {
		return nil, importFailed(err, &trackedReader{})
	}
	var list ocispec.Index
	if err := json.Unmarshal(text, &list); err != nil {
		return nil, badArchive("cannot import: the archive's index.json is not valid: %w", err)
	}
	return list.Manifests, nil
}

// unpack unpacks the image for CRI's snapshotter, which also verifies its layers.
func (c *Client) unpack(ctx context.Context, i images.Image) (size int64, err error) {
	image := containerd.NewImageWithPlatform(c.client, i, c.platform)
	if err := image.Unpack(ctx, c.snapshotter); err != nil {
		return 0, err
	}
	return image.Size(ctx)
}

// waitForCRI waits until CRI, which learns of images through events, lists them under both names.
func (c *Client) waitForCRI(ctx context.Context, batch []candidate) error {
	for i := range batch {
		for _, name := range []string{digestName(batch[i].image), batch[i].image.Name} {
			if err := c.waitForCRIName(ctx, name, ""); err != nil {
				return err
			}
		}
	}
	return nil
}

// waitForCRIName waits until CRI resolves a name to the image with an ID, or to any image if the ID is "".
func (c *Client) waitForCRIName(ctx context.Context, name, id string) error {
	ctx, cancel := context.WithTimeout(ctx, criSyncTimeout)
	defer cancel()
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
