package local

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
)

// GuardedPull runs a CRI pull, and moves the tag back if the pull leaves it at something that cannot replace its image.
// containerd moves a tag before it looks at the content, which may be a portal's page or an image for another architecture.
// A new image is durable when GuardedPull returns, and an unchanged image costs no flush.
// cleanup must outlast the context of the pull.
func (c *Client) GuardedPull(cleanup context.Context, name string, pull func() error) error {
	lookupCtx, cancel := context.WithTimeout(cleanup, connectTimeout)
	defer cancel()
	before, existed, _ := c.lookup(lookupCtx, name) // in doubt, the image counts as new
	pullErr := pull()
	cleanup, cancel = context.WithTimeout(cleanup, connectTimeout)
	defer cancel()
	after, _, err := c.lookup(cleanup, name)
	if err != nil || after.Target.Digest == before.Target.Digest {
		return pullErr
	}
	if pullErr == nil && existed && c.foreignPlatform(cleanup, before) == "" {
		pullErr = PlatformError(c.foreignPlatform(cleanup, after))
	}
	if pullErr == nil {
		return c.flush()
	}
	if !existed {
		return pullErr
	}
	if _, err := c.client.ImageService().Update(cleanup, before); err != nil {
		return errors.Join(pullErr, fmt.Errorf("cannot restore the tag: %w", err))
	}
	return pullErr
}

// PlatformError returns the error for an image of a foreign platform, in containerd's words, or nil for "".
func PlatformError(platform string) error {
	if platform == "" {
		return nil
	}
	return fmt.Errorf("no match for platform: the image is built for %s", platform)
}

// ForeignPlatform returns the platform of an image, by its ID, if this machine cannot run that. It returns "" if in doubt.
func (c *Client) ForeignPlatform(ctx context.Context, id string) string {
	record, err := c.client.ImageService().Get(ctx, id)
	if err != nil {
		return ""
	}
	return c.foreignPlatform(ctx, record)
}

func (c *Client) foreignPlatform(ctx context.Context, record images.Image) string {
	spec, err := containerd.NewImageWithPlatform(c.client, record, c.platform).Spec(ctx)
	if err != nil || spec.Architecture == "" || c.platform.Match(spec.Platform) || isEmulated(spec.Architecture) {
		return ""
	}
	return platforms.Format(spec.Platform)
}

// isEmulated reports whether the kernel runs programs of an architecture through QEMU or Rosetta.
func isEmulated(architecture string) bool {
	names := map[string][]string{"amd64": {"qemu-x86_64", "rosetta"}, "arm64": {"qemu-aarch64"}, "386": {"qemu-i386"}}[architecture]
	return slices.ContainsFunc(append(names, "qemu-"+filepath.Base(architecture)), func(name string) bool {
		_, err := os.Stat("/proc/sys/fs/binfmt_misc/" + name)
		return err == nil
	})
}

// Tagged is the image that a tag has on the node. It is zero if the tag is missing.
type Tagged struct {
	ID     string `json:"id"`
	Digest string `json:"digest"`
	// Pulled means that the image came from a registry, and not from an archive.
	Pulled bool `json:"pulled,omitempty"`
	// RestoredFrom is set if the tag was missing, and the images directory has supplied it. It is the archive's modification time.
	RestoredFrom time.Time `json:"-"`
}

// NameByDigest returns a tag's image. It gives the image a name with its digest, which one that ctr has imported lacks.
func (c *Client) NameByDigest(ctx context.Context, tag string) (Tagged, error) {
	record, found, err := c.lookup(ctx, tag)
	if !found {
		return Tagged{}, err
	}
	out := Tagged{Digest: record.Target.Digest.String(), Pulled: c.wasPulled(ctx, record), RestoredFrom: restoredFrom(record)}
	if out.ID, _, err = c.idAndSize(ctx, record); err != nil {
		return Tagged{}, fmt.Errorf("cannot read image %s: %w", record.Name, err)
	}
	if err := c.addDigestName(ctx, record, isImported(record)); err != nil {
		return Tagged{}, err
	}
	return out, nil
}

// wasPulled relies on the label with which containerd records the registry of each blob that it downloads.
func (c *Client) wasPulled(ctx context.Context, record images.Image) bool {
	info, _ := c.client.ContentStore().Info(ctx, record.Target.Digest) // a missing blob has no labels
	hasSource := slices.ContainsFunc(slices.Collect(maps.Keys(info.Labels)), func(l string) bool { return strings.HasPrefix(l, labelSource) })
	return hasSource && !isImported(record)
}

// MoveTag points a tag to the image with an ID, and waits until CRI shows that. It reports false if the tag or the image is not on
// the node. If only the wait fails, it returns true with the error.
func (c *Client) MoveTag(ctx context.Context, tag, id string) (moved bool, err error) {
	record, found, err := c.lookup(ctx, tag)
	if !found {
		return false, err
	}
	target, err := c.client.ImageService().Get(ctx, id)
	if errdefs.IsNotFound(err) {
		return false, nil
	}
	if err == nil {
		record.Target = target.Target
		_, err = c.client.ImageService().Update(ctx, record, "target")
	}
	if err != nil {
		return false, fmt.Errorf("cannot move the tag %s: %w", tag, err)
	}
	return true, c.waitForCRIName(ctx, record.Name, id)
}

// HasImportedSuccessor reports whether a tag was imported from an archive, and points to another image than the one that a
// container runs. running is the image ID or the name by digest that CRI reports for the container.
func (c *Client) HasImportedSuccessor(ctx context.Context, tag, running string) (bool, error) {
	record, found, err := c.lookup(ctx, tag)
	if !found || !isImported(record) {
		return false, err
	}
	imported, _, err := c.idAndSize(ctx, record)
	if err != nil {
		return false, fmt.Errorf("cannot read image %s: %w", record.Name, err)
	}
	if !strings.Contains(running, "@") {
		return running != imported, nil
	}
	// Different digests do not prove different builds, because an archive and a registry may have other manifests for one image.
	if record, err = c.client.ImageService().Get(ctx, running); err == nil {
		running, _, err = c.idAndSize(ctx, record)
	}
	if err != nil {
		return false, fmt.Errorf("cannot read image %s: %w", running, err)
	}
	return running != imported, nil
}
