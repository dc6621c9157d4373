package volumes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/utils/ptr"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/test/needs"
)

// errCrash simulates a crash between two steps.
var errCrash = errors.New("crash")

// crashingDisk half-completes one step and fails all later ones. A reader checks the volume after each step.
type crashingDisk struct {
	osRootFS
	stepsUntilCrash int // steps until the crash; negative disables it
	afterStep       func()
}

func (d *crashingDisk) step(whole, half func() error) error {
	if d.stepsUntilCrash == 0 {
		if half != nil {
			_ = half()
		}
		d.afterStep()
		d.stepsUntilCrash = -2
	}
	if d.stepsUntilCrash == -2 {
		return errCrash
	}
	if d.stepsUntilCrash > 0 {
		d.stepsUntilCrash--
	}
	err := whole()
	d.afterStep()
	return err
}

func (d *crashingDisk) Mkdir(name string, perm fs.FileMode) error {
	return d.step(func() error { return d.osRootFS.Mkdir(name, perm) }, nil)
}

func (d *crashingDisk) WriteFile(name string, data []byte, perm fs.FileMode) error {
	return d.step(func() error { return d.osRootFS.WriteFile(name, data, perm) },
		func() error { return d.osRootFS.WriteFile(name, data[:len(data)/2], perm) })
}

func (d *crashingDisk) Chmod(name string, mode fs.FileMode) error {
	return d.step(func() error { return d.osRootFS.Chmod(name, mode) }, nil)
}

func (d *crashingDisk) Lchown(name string, uid, gid int) error {
	return d.step(func() error { return d.osRootFS.Lchown(name, uid, gid) }, nil)
}

func (d *crashingDisk) Symlink(target, name string) error {
	return d.step(func() error { return d.osRootFS.Symlink(target, name) }, nil)
}

func (d *crashingDisk) Rename(from, to string) error {
	return d.step(func() error { return d.osRootFS.Rename(from, to) }, nil)
}

func (d *crashingDisk) Remove(name string) error {
	return d.step(func() error { return d.osRootFS.Remove(name) }, nil)
}

func (d *crashingDisk) RemoveTree(ctx context.Context, name string) error {
	return d.step(func() error { return d.osRootFS.RemoveTree(ctx, name) }, func() error {
		return fs.WalkDir(d.osRootFS, name, func(path string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() {
				err = errors.Join(d.osRootFS.Remove(path), fs.SkipAll) // remove only the first file
			}
			return err
		})
	})
}

// render describes a payload as a reader would see it.
func render(want payload, group *int64) string {
	var b strings.Builder
	for _, name := range want.names() {
		f := want[name]
		fmt.Fprintf(&b, "%s %q %v %d:%d\n", name, f.data, atomicWriter{group: group}.fileMode(f), f.user, ptr.Deref(group, 0))
	}
	return b.String()
}

// read describes the files of the payloads that can be opened by their visible names.
func read(t require.TestingT, dir string, all ...payload) string {
	var b strings.Builder
	names := payload{}
	for _, p := range all {
		for name := range p {
			names[name] = file{}
		}
	}
	for _, name := range names.names() {
		path := filepath.Join(dir, name)
		info, err := os.Stat(path)
		if err != nil || info.IsDir() {
			continue
		}
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		user, group := ownerOf(info)
		fmt.Fprintf(&b, "%s %q %v %d:%d\n", name, data, info.Mode(), user, group)
	}
	return b.String()
}

func payloads() *rapid.Generator[payload] {
	return rapid.Custom(func(t *rapid.T) payload {
		out := payload{}
		for _, name := range rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"a", "b", "c.conf", "d/e", "d/f", "d/g/h", "i/j"}), 0, 7, rapid.ID).Draw(t, "names") {
			out[name] = file{
				data: rapid.SliceOfN(rapid.Byte(), 0, 3).Draw(t, "data"),
				mode: rapid.SampledFrom([]fs.FileMode{0o644, 0o400, 0o755, 0o000}).Draw(t, "mode"),
				user: rapid.SampledFrom([]int64{0, 7}).Draw(t, "user"),
			}
		}
		return out
	})
}

// After a crash at any step, readers see one complete payload with its final owners and modes, and the next write
// recovers (INV-16).
func TestWriterIsAtomic(t *testing.T) {
	needs.Root(t)
	base := t.TempDir()
	var group *int64
	round := 0
	rapid.Check(t, func(t *rapid.T) {
		round++
		dir := filepath.Join(base, strconv.Itoa(round))
		require.NoError(t, os.Mkdir(dir, 0o755))
		plain, err := openVolumeFS(dir)
		require.NoError(t, err)
		defer func() { require.NoError(t, plain.Close()) }()
		group = nil
		if rapid.Bool().Draw(t, "with a group") {
			group = new(int64(4242))
		}
		clock := time.Unix(0, 0)
		// The clock may stall or go backwards.
		tick := func() time.Time { return clock.Add(time.Duration(rapid.IntRange(0, 3).Draw(t, "time"))) }
		before, after := payload{}, payloads().Draw(t, "before")
		for n := range rapid.IntRange(1, 5).Draw(t, "updates") {
			if n > 0 {
				after = payloads().Draw(t, "after")
			}
			was, want := render(before, group), render(after, group)
			d := &crashingDisk{osRootFS: plain, stepsUntilCrash: rapid.IntRange(-1, 40).Draw(t, "crash"), afterStep: func() {
				if now := read(t, dir, before, after); now != was {
					require.Equal(t, want, now, "the reader sees a mix of old and new content")
				}
			}}
			if d.stepsUntilCrash < 0 {
				d.stepsUntilCrash = -1
			}
			_, err := atomicWriter{disk: d, group: group, now: tick}.write(t.Context(), after)
			if err != nil {
				require.ErrorIs(t, err, errCrash)
				if rapid.Bool().Draw(t, "the desired payload changes after the crash") {
					if read(t, dir, before, after) == want {
						before = after
					}
					continue
				}
				d.stepsUntilCrash = -1
				_, err = atomicWriter{disk: d, group: group, now: tick}.write(t.Context(), after)
				require.NoError(t, err)
			}
			require.Equal(t, want, read(t, dir, before, after))
			requireNoLeftovers(t, dir, after)
			changed, err := atomicWriter{disk: plain, group: group, now: tick}.write(t.Context(), after)
			require.NoError(t, err)
			require.False(t, changed, "unchanged content is not rewritten")
			before = after
		}
	})
}

// requireNoLeftovers fails if a volume has leftover files.
func requireNoLeftovers(t require.TestingT, dir string, want payload) {
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	var got []string
	current, err := os.Readlink(filepath.Join(dir, dataLink))
	require.NoError(t, err)
	for _, e := range entries {
		if e.Name() != dataLink && e.Name() != current {
			got = append(got, e.Name())
		}
	}
	require.Equal(t, want.entries("."), got)
}

// The runtime's mount points are kept, because removing one would unmount it in the container.
func TestWriterLeavesMountPoints(t *testing.T) {
	dir := t.TempDir()
	d, err := openVolumeFS(dir)
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Close()) }()
	w := atomicWriter{disk: d, now: time.Now}
	_, err = w.write(t.Context(), payload{"a": {mode: 0o644}})
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(filepath.Join(dir, "sub"), 0o755))
	changed, err := w.write(t.Context(), payload{"sub": {mode: 0o644}})
	require.NoError(t, err)
	require.True(t, changed)
	require.DirExists(t, filepath.Join(dir, "sub"))
	require.NoFileExists(t, filepath.Join(dir, "a"))
	require.FileExists(t, filepath.Join(dir, dataLink, "sub"))
	_, err = w.write(t.Context(), payload{})
	require.NoError(t, err)
	require.DirExists(t, filepath.Join(dir, "sub"))
}
