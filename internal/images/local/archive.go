package local

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"time"
)

// Archive is one version of an archive file.
type Archive struct {
	Name    string // within its directory
	Size    int64
	ModTime time.Time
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

// isImported reports whether all images of the archive are present, given the result of Client.Archives.
func (a Archive) isImported(counts map[string]int) bool {
	for value, images := range counts {
		var count int
		if n, err := fmt.Sscanf(value, "%d,", &count); err == nil && n == 1 && value == a.value(count) {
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
		if fields := strings.SplitN(value, ",", 4); strings.HasPrefix(key, labelArchive) && len(fields) == 4 {
			names = append(names, fields[3])
		}
	}
	return names
}
