package volumes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"
)

// Usage is what files take of their file system.
type Usage struct{ Bytes, Inodes int64 }

// Usage measures an emptyDir. It follows no links, counts a file with several names
// once, and leaves out what vanishes while it looks. What is mounted inside is on
// another file system, and left out. What was counted comes with an error too: when ctx
// ends, the volume takes that at least.
func (m *Manager) Usage(ctx context.Context, uid types.UID, volume string) (Usage, error) {
	if err := checkUID(uid); err != nil {
		return Usage{}, err
	}
	used, err := usageOf(ctx, m.emptyDir(uid, volume))
	if err != nil {
		return used, fmt.Errorf("cannot measure volume %q: %w", volume, err)
	}
	return used, nil
}

// OwnUsage measures what the directory of a pod has beside its volumes: the hosts file and the
// termination messages, which containers can make as long as they like.
func (m *Manager) OwnUsage(ctx context.Context, uid types.UID) (Usage, error) {
	if err := checkUID(uid); err != nil {
		return Usage{}, err
	}
	used, err := usageOf(ctx, m.PodDir(uid), volumesDir, subPathsDir)
	if err != nil {
		return used, fmt.Errorf("cannot measure the directory of pod %s: %w", uid, err)
	}
	return used, nil
}

// usageOf measures a directory, but for some names in it.
func usageOf(ctx context.Context, dir string, but ...string) (Usage, error) {
	top, err := openTop(dir)
	if err != nil {
		return Usage{}, err
	}
	t := tally{linked: map[inode]bool{}, but: but}
	err = t.measure(ctx, top)
	return t.Usage, errors.Join(err, top.Close())
}

// tally adds up what files take.
type tally struct {
	Usage

	but    []string       // what is not counted at the top
	linked map[inode]bool // files with several names that are counted
}

func (t *tally) measure(ctx context.Context, top *os.File) error {
	var of unix.Stat_t
	if err := unix.Fstat(int(top.Fd()), &of); err != nil {
		return err
	}
	t.add(&of)
	w := walker{enter: func(dir *os.File) (below []string, err error) {
		err = eachName(ctx, dir, func(name string) error {
			if dir == top && slices.Contains(t.but, name) {
				return nil
			}
			var st unix.Stat_t
			err := unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW)
			if err != nil || st.Dev != of.Dev {
				if vanished(err) {
					return nil
				}
				return err
			}
			t.add(&st)
			if st.Mode&unix.S_IFMT == unix.S_IFDIR {
				below = append(below, name)
			}
			return nil
		})
		return below, err
	}}
	return w.walk(ctx, top)
}

func (t *tally) add(st *unix.Stat_t) {
	if st.Nlink > 1 && st.Mode&unix.S_IFMT != unix.S_IFDIR {
		id := inode{st.Dev, st.Ino}
		if t.linked[id] {
			return
		}
		t.linked[id] = true
	}
	const blockSize = 512 // of st_blocks, whatever the file system has
	t.Bytes += st.Blocks * blockSize
	t.Inodes++
}
