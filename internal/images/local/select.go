package local

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// entry is an element of an archive's index.json, with the part of its content that was saved. docker save keeps the whole index of
// an image, but only the manifests that Docker has pulled.
type entry struct {
	ocispec.Descriptor
	// saved has the platforms of the saved images. Attestations and signatures are no images.
	saved []ocispec.Platform
	// missing is the error for an absent manifest that may be for this machine.
	missing error
	// best is the platform that CRI would run, or nil if that image was not saved.
	best *ocispec.Platform
}

// selectImages returns the named images of an archive, each for the best platform that this machine can run.
func (c *Client) selectImages(ctx context.Context, manifests []ocispec.Descriptor, base string) ([]images.Image, error) {
	entries, err := c.readEntries(ctx, manifests)
	if err != nil {
		return nil, importFailed(err, &trackedReader{})
	}
	var out []images.Image
	var otherPlatforms []string
	chosen := map[string]ocispec.Platform{} // by name
	for i := range entries {
		e := &entries[i]
		if e.best == nil {
			for _, p := range e.saved {
				otherPlatforms = append(otherPlatforms, platforms.Format(p))
			}
			continue
		}
		name, err := nameOf(e.Descriptor, base)
		if err != nil {
			return nil, err
		}
		if earlier, repeated := chosen[name]; repeated && !c.platform.Less(*e.best, earlier) {
			continue
		}
		chosen[name], e.Annotations = *e.best, nil
		out = slices.DeleteFunc(out, func(i images.Image) bool { return i.Name == name })
		out = append(out, images.Image{Name: name, Target: e.Descriptor})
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

// readEntries fails if the archive lists a name that may be for this machine, and has saved no platform of that name.
func (c *Client) readEntries(ctx context.Context, manifests []ocispec.Descriptor) ([]entry, error) {
	var entries []entry
	hasImage := map[string]bool{} // by annotated name
	for _, m := range manifests {
		name := annotatedName(m)
		if m.Annotations[annotationAttestation] != "" || name == "" && m.Annotations[images.AnnotationManifestSubject] != "" {
			continue // an attestation or a signature, whose content may be absent
		}
		e, err := c.readEntry(ctx, m)
		if err != nil {
			return nil, fmt.Errorf("image %s: %w", m.Digest, err)
		}
		entries, hasImage[name] = append(entries, e), hasImage[name] || len(e.saved) > 0
	}
	for i := range entries {
		if e := &entries[i]; e.missing != nil && !hasImage[annotatedName(e.Descriptor)] {
			return nil, fmt.Errorf("image %s: %w", e.Digest, e.missing)
		}
	}
	return entries, nil
}

func (c *Client) readEntry(ctx context.Context, m ocispec.Descriptor) (entry, error) {
	store, e := c.client.ContentStore(), entry{Descriptor: m}
	err := images.Walk(ctx, images.HandlerFunc(func(ctx context.Context, d ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		children, err := images.Children(ctx, store, d)
		if errdefs.IsNotFound(err) {
			if d.Platform == nil || c.platform.Match(*d.Platform) {
				e.missing = err
			}
			return nil, nil
		}
		if err != nil || images.IsIndexType(d.MediaType) {
			return children, err
		}
		if !isImage(children) {
			return nil, nil
		}
		own, err := images.Platforms(ctx, store, d)
		e.saved = append(e.saved, own...)
		return nil, err
	}), m)
	if err != nil {
		return e, err
	}
	for _, p := range e.saved {
		if c.platform.Match(p) && (e.best == nil || c.platform.Less(p, *e.best)) {
			e.best = &p
		}
	}
	if e.best == nil {
		return e, nil
	}
	// CRI runs the best manifest that an index lists, even if only a worse one was saved.
	if _, err = images.Manifest(ctx, store, m, c.platform); errdefs.IsNotFound(err) {
		e.best, err = nil, nil
	}
	return e, err
}

// isImage reports whether the children of a manifest are the configuration and the layers of a container image.
func isImage(children []ocispec.Descriptor) bool {
	if len(children) == 0 || !images.IsConfigType(children[0].MediaType) {
		return false
	}
	layers := children[1:]
	return len(layers) == 0 || slices.ContainsFunc(layers, func(d ocispec.Descriptor) bool { return images.IsLayerType(d.MediaType) })
}

func annotatedName(m ocispec.Descriptor) string {
	return cmp.Or(m.Annotations[images.AnnotationImageName], m.Annotations[ocispec.AnnotationRefName])
}

// nameOf returns the normalized name of an image. Depending on the tool, an OCI layout has a full name, a tag or
// neither.
func nameOf(m ocispec.Descriptor, base string) (string, error) {
	name := annotatedName(m)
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
	if named, err := reference.ParseNormalizedNamed(base); err == nil && reference.IsNameOnly(named) && name != "" {
		tagged, err := reference.WithTag(named, name)
		if err != nil {
			return "", badArchive("cannot import: the archive has a tag %q: %w", name, err)
		}
		return tagged.String(), nil
	}
	full, err := reference.ParseDockerRef(base)
	if err != nil {
		return "", fmt.Errorf("cannot import under the name %q: %w", base, err)
	}
	return full.String(), nil
}
