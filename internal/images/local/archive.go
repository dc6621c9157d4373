package local

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/containerd/errdefs"
)

// Archive is one version of an archive file.
type Archive struct {
	Name    string    `json:"name"` // within its directory
	Size    int64     `json:"size"`
	ModTime time.Time `json:"modTime"`
}

// isCopyOf reports whether a is the same version as an earlier file. tar drops the fraction of a second when it restores a backup.
func (a Archive) isCopyOf(earlier Archive) bool {
	isSameTime := a.ModTime.Equal(earlier.ModTime) || a.ModTime.Equal(earlier.ModTime.Truncate(time.Second))
	return a.Name == earlier.Name && a.Size == earlier.Size && isSameTime
}

// label returns the key of the image label that records the archive's version and image count. Unlike a separate
// record, a label cannot outlive its image. The key has a hash of the file name, so an image can belong to several
// archives.
func (a Archive) label() string {
	sum := sha256.Sum256([]byte(a.Name))
	return labelArchive + hex.EncodeToString(sum[:8])
}

// value returns the label value. It fits containerd's limit of 4096 bytes, because a file name has at most 255.
func (a Archive) value(images int) string {
	return fmt.Sprintf("%d,%d,%d,%s", images, a.Size, a.ModTime.UnixNano(), a.Name)
}

// countIn returns the number of images in a label value, and whether that value is of this version of the archive.
func (a Archive) countIn(value string) (images int, same bool) {
	_, err := fmt.Sscanf(value, "%d,", &images)
	return images, err == nil && value == a.value(images)
}

// isImported reports whether all images of the archive are present, given the result of Client.Archives.
func (a Archive) isImported(counts map[string]int) bool {
	for value, images := range counts {
		if count, same := a.countIn(value); same {
			return images >= count
		}
	}
	return false
}

// Archives counts the images by archive label value.
func (c *Client) Archives(ctx context.Context) (map[string]int, error) {
	list, err := c.client.ImageService().List(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot list the images of containerd: %w", err)
	}
	counts := map[string]int{}
	for i := range list {
		for key, value := range list[i].Labels {
			if strings.HasPrefix(key, labelArchive) {
				counts[value]++
			}
		}
	}
	return counts, nil
}

// archiveNames returns the archives from which an image was imported.
func archiveNames(labels map[string]string) []string {
	var names []string
	for key, value := range labels {
		if name, isArchive := archiveName(key, value); isArchive {
			names = append(names, name)
		}
	}
	return names
}

// ReleaseArchives removes the labels of the archives that no longer hold an image. With the last of them, the image loses the pin
// that they have set.
func (c *Client) ReleaseArchives(ctx context.Context, holds func(name, value string) bool) error {
	list, err := c.client.ImageService().List(ctx)
	if err != nil {
		return fmt.Errorf("cannot list the images of containerd: %w", err)
	}
	for _, image := range list {
		var fields []string
		for _, key := range releasedLabels(image.Labels, holds) {
			fields = append(fields, "labels."+key)
		}
		if len(fields) == 0 {
			continue
		}
		image.Labels = nil
		if _, err := c.client.ImageService().Update(ctx, image, fields...); err != nil && !errdefs.IsNotFound(err) {
			return fmt.Errorf("cannot unpin image %s: %w", image.Name, err)
		}
	}
	return nil
}

// releasedLabels returns the keys of the labels that [Client.ReleaseArchives] removes from one image.
func releasedLabels(labels map[string]string, holds func(name, value string) bool) (keys []string) {
	held := labels[labelKeepPin] != ""
	for key, value := range labels {
		switch name, isArchive := archiveName(key, value); {
		case !isArchive:
		case holds(name, value):
			held = true
		default:
			keys = append(keys, key)
		}
	}
	if len(keys) > 0 && !held {
		keys = append(keys, labelPinned)
	}
	return keys
}

// archiveName returns the archive that a label records.
func archiveName(key, value string) (name string, isArchive bool) {
	if fields := strings.SplitN(value, ",", 4); strings.HasPrefix(key, labelArchive) && len(fields) == 4 {
		return fields[3], true
	}
	return "", false
}
