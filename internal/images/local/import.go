package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/images/archive"
	"github.com/containerd/containerd/v2/pkg/archive/compression"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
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
	// Set the GC labels, so that a named image keeps all its blobs.
	handler := images.FilterPlatforms(images.ChildrenHandler(store), c.platform)
	handler = images.SetChildrenLabels(store, handler)
	for i := range named {
		if err := images.WalkNotEmpty(ctx, handler, named[i].Target); err != nil {
			return nil, importFailed(fmt.Errorf("%s: %w", named[i].Name, err), from)
		}
	}
	return named, nil
}

// selectImages returns the images that match this platform, with their names.
func (c *Client) selectImages(ctx context.Context, manifests []ocispec.Descriptor, base string) ([]images.Image, error) {
	store := c.client.ContentStore()
	var out []images.Image
	var otherPlatforms []string
	for _, m := range manifests {
		if m.Annotations[annotationAttestation] != "" {
			continue // an attestation
		}
		imagePlatforms, err := images.Platforms(ctx, store, m)
		if err != nil {
			return nil, importFailed(fmt.Errorf("image %s: %w", m.Digest, err), &trackedReader{})
		}
		if !slices.ContainsFunc(imagePlatforms, c.platform.Match) && len(imagePlatforms) > 0 {
			for _, p := range imagePlatforms {
				otherPlatforms = append(otherPlatforms, platforms.Format(p))
			}
			continue
		}
		name, err := nameOf(m, base)
		if err != nil {
			return nil, err
		}
		// For a repeated name, the first entry has the preferred platform.
		if !slices.ContainsFunc(out, func(i images.Image) bool { return i.Name == name }) {
			m.Annotations = nil
			out = append(out, images.Image{Name: name, Target: m})
		}
	}
	if len(out) == 0 && len(otherPlatforms) == 0 {
		return nil, badArchive("cannot import: there is no image in the archive")
	}
	if len(out) == 0 {
		slices.Sort(otherPlatforms)
		return nil, badArchive("cannot import: this machine is %s, and the archive has only images for %s",
			platforms.Format(platforms.DefaultSpec()), strings.Join(slices.Compact(otherPlatforms), ", "))
	}
	return out, nil
}

// nameOf returns the normalized name of an image. Depending on the tool, an OCI layout has a full name, a tag or
// neither.
func nameOf(m ocispec.Descriptor, base string) (string, error) {
	name := m.Annotations[images.AnnotationImageName]
	if name == "" {
		name = m.Annotations[ocispec.AnnotationRefName]
	}
	if strings.ContainsAny(name, "/:@") {
		full, err := reference.ParseDockerRef(name)
		if err != nil {
			return "", badArchive("cannot import: the archive names an image %q: %w", name, err)
		}
		return full.String(), nil
	}
	if base == "" {
		what := fmt.Sprintf("image %s of the archive has no name", m.Digest)
		if name != "" {
			what = fmt.Sprintf("image %s of the archive has a tag, %q, and no repository", m.Digest, name)
		}
		return "", badArchive("cannot import: %s; name it with --name REPOSITORY:TAG, or write the archive with its name", what)
	}
	named, err := reference.ParseNormalizedNamed(base)
	if err != nil {
		return "", fmt.Errorf("cannot import under the name %q: %w", base, err)
	}
	if reference.IsNameOnly(named) && name != "" {
		tagged, err := reference.WithTag(named, name)
		if err != nil {
			return "", badArchive("cannot import: the archive has a tag %q: %w", name, err)
		}
		return tagged.String(), nil
	}
	return reference.TagNameOnly(named).String(), nil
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
