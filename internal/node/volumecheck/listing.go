package volumecheck

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	// maxListTime limits how long ListVolumes delays the start of a container.
	maxListTime = 5 * time.Second
	// maxListed limits the entries in the hash of one mount.
	maxListed = 1000
)

// ListVolumes returns the [pod.Listing.Hashes] of a container.
func ListVolumes(ctx context.Context, m Volumes, p *corev1.Pod, container string) string {
	c, _ := pod.Find(&p.Spec, container)
	ctx, cancel := context.WithTimeout(ctx, maxListTime)
	defer cancel()
	var hashes []string
	for _, mount := range c.VolumeMounts {
		if dir := m.HostPath(p, mount.Name); dir != "" && !mount.ReadOnly {
			hashes = append(hashes, await(ctx, func() string { hash, _ := hashTop(filepath.Join(dir, mount.SubPath)); return hash }))
		}
	}
	return strings.Join(hashes, " ")
}

// hashTop hashes the names and inode numbers in a tree, level by level. It leaves out each directory that does not fit into maxListed
// or cannot be read, and returns the device and inode numbers of the others.
func hashTop(root string) (hash string, covered [][2]uint64) {
	var text []byte
	for i, paths := 0, []string{root + "/."}; i < len(paths); i++ {
		var st unix.Stat_t
		err := unix.Lstat(paths[i], &st)
		text = fmt.Appendf(text, "%q %d %v\n", filepath.Base(paths[i]), st.Ino, err)
		if dir, err := filetree.OpenDir(paths[i]); err == nil {
			room := maxListed + 1 - len(paths)
			names, err := dir.Readdirnames(room + 1)
			if dir.Close() == nil && (err == nil || errors.Is(err, io.EOF)) && len(names) <= room {
				covered, text = append(covered, [2]uint64{st.Dev, st.Ino}), fmt.Appendln(text, "entries", len(names))
				for _, name := range slices.Sorted(slices.Values(names)) {
					paths = append(paths, filepath.Join(paths[i], name))
				}
			}
		}
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(text)), covered
}
