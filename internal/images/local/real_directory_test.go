package local_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/test/needs"
)

const appTag, otherTag = "site.local/app:stable", "site.local/other:1"

// machine is a containerd with an images directory and a state file.
type machine struct {
	*fixture
	dir string
	db  *store.Store
}

func (m *machine) loseState() {
	db, err := store.Open(filepath.Join(m.t.TempDir(), "state.db"))
	require.NoError(m.t, err)
	m.t.Cleanup(func() { require.NoError(m.t, db.Close()) })
	m.db = db
}

func (m *machine) put(name string, age time.Duration, list map[string]v1.Image) {
	path := filepath.Join(m.dir, name)
	require.NoError(m.t, os.WriteFile(path, docker(m.t, list), 0o600))
	require.NoError(m.t, os.Chtimes(path, time.Time{}, time.Now().Add(-age)))
}

// startAgent runs the directory until it is idle and done holds, if given. It returns the names that were reported as imported.
func (m *machine) startAgent(done ...func() bool) (reported []string) {
	connect := func(ctx context.Context) (local.Store, error) { return local.Connect(ctx, m.containerd.Endpoint()) }
	d := local.NewDirectory(m.dir, m.db, connect, func(_ string, imported []local.Imported) {
		for _, i := range imported {
			reported = append(reported, i.Name)
		}
	}, func(archive string, err error) { m.t.Errorf("%s: %v", archive, err) })
	ctx, cancel := context.WithTimeout(m.t.Context(), testTimeout)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- d.Run(ctx) }()
	for _, condition := range append(done, func() bool { return !d.Await(ctx) }) {
		require.Eventually(m.t, condition, testTimeout, pollInterval)
	}
	cancel()
	require.NoError(m.t, <-ended)
	return reported
}

func (m *machine) ctrImport(image v1.Image) {
	path := filepath.Join(m.t.TempDir(), "new.tar")
	require.NoError(m.t, os.WriteFile(path, docker(m.t, map[string]v1.Image{appTag: image}), 0o600))
	ctr(m.t, m.containerd, "images", "import", path)
	require.Eventually(m.t, func() bool { return m.criImage(appTag).GetId() == idOf(m.t, image) }, testTimeout, pollInterval)
}

// collect removes an image as the garbage collector does.
func (r *fixture) collect(id string) {
	_, err := r.cri.RemoveImage(r.t.Context(), &runtimeapi.RemoveImageRequest{Image: &runtimeapi.ImageSpec{Image: id}})
	require.NoError(r.t, err)
}

// move leaves what tar brings to a new machine: no images, and archives whose times are whole seconds.
func (m *machine) move() {
	list, err := m.List(m.t.Context())
	require.NoError(m.t, err)
	for i := range list {
		m.collect(list[i].ID)
	}
	files, err := os.ReadDir(m.dir)
	require.NoError(m.t, err)
	for _, file := range files {
		info, err := file.Info()
		require.NoError(m.t, err)
		require.NoError(m.t, os.Chtimes(filepath.Join(m.dir, file.Name()), time.Time{}, info.ModTime().Truncate(time.Second)))
	}
}

func (m *machine) remove(name string) {
	_, err := m.Remove(m.t.Context(), name, true)
	require.NoError(m.t, err)
}

func idOf(t *testing.T, image v1.Image) string {
	t.Helper()
	id, err := image.ConfigName()
	require.NoError(t, err)
	return id.String()
}

// TestRealOldArchiveLeavesTheTag installs a machine from an archive, lets a new build take the tag, and provokes another import.
func TestRealOldArchiveLeavesTheTag(t *testing.T) {
	needs.Isolation(t)
	old, next, between := build(t, "old"), build(t, "next"), build(t, "between")
	install, release := map[string]v1.Image{appTag: old, otherTag: build(t, "other")}, map[string]v1.Image{appTag: next}
	addRelease := func(m *machine) { m.put("a-release.tar", time.Minute, release) }
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		for name, events := range map[string]func(m *machine){
			"ctr imports": func(m *machine) { m.ctrImport(next) },
			"ctr imports after the old build was collected": func(m *machine) {
				m.ctrImport(between)
				require.Empty(t, m.startAgent(), "no name has changed")
				m.collect(idOf(t, old))
				m.ctrImport(next)
			},
			"other image removed":            func(m *machine) { m.load(release); m.remove(otherTag) },
			"tag of two archives removed":    func(m *machine) { addRelease(m); m.startAgent(); m.remove(appTag) },
			"release has an earlier time":    func(m *machine) { m.put("a.tar", 2*time.Hour, release); m.startAgent(); m.remove(otherTag) },
			"upgrade with a removed image":   func(m *machine) { m.load(release); m.remove(otherTag); m.loseState() },
			"ctr imports after an upgrade":   func(m *machine) { m.loseState(); m.startAgent(); m.ctrImport(next) },
			"move with an export":            func(m *machine) { m.load(release); addRelease(m); m.move() },
			"move with two archives":         func(m *machine) { addRelease(m); m.startAgent(); m.move() },
			"move without the state file":    func(m *machine) { addRelease(m); m.startAgent(); m.move(); m.loseState() },
			"import before the agent starts": func(m *machine) { m.move(); m.load(release) },
			"newer archives are read later": func(m *machine) {
				m.put("between.tar", 2*time.Minute, map[string]v1.Image{appTag: between})
				addRelease(m)
				m.startAgent()
				m.move()
				disk, mountPoint := t.TempDir(), filepath.Join(t.TempDir(), "disk")
				for _, file := range []string{"between.tar", "a-release.tar"} {
					require.NoError(t, os.Rename(filepath.Join(m.dir, file), filepath.Join(disk, file)))
					require.NoError(t, os.Symlink(filepath.Join(mountPoint, file), filepath.Join(m.dir, file)))
				}
				m.startAgent()
				require.NoError(t, os.Symlink(disk, mountPoint))
			},
		} {
			m := &machine{fixture: r, dir: t.TempDir()}
			m.loseState()
			m.move()
			m.put("install.tar", time.Hour, install)
			require.ElementsMatch(t, []string{appTag, otherTag}, m.startAgent(), name)
			events(m)
			m.startAgent()
			require.Equal(t, idOf(t, next), m.image(appTag).ID, name)
			require.True(t, m.image(appTag).Pinned && m.image(otherTag).Pinned, name)
			require.Empty(t, m.startAgent(), name)
			m.load(install)
			require.Equal(t, idOf(t, old), m.image(appTag).ID, "%s: the command always moves the tag", name)
		}
	})
}

func TestRealBatchNamesOnlyItsNewestBuild(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		archive := func(version string) io.Reader {
			return bytes.NewReader(docker(t, map[string]v1.Image{appTag: build(t, version)}))
		}
		from := func(name string, at int64) local.ImportOptions {
			return local.ImportOptions{Archive: &local.Archive{Name: name, ModTime: time.Unix(at, 0)}}
		}
		imported, err := r.ImportBatch(t.Context(), func(add local.AddFunc) error {
			require.NoError(t, add(archive("old"), from("old.tar", 1)))
			require.Error(t, add(strings.NewReader("no archive"), from("bad.tar", 2)))
			require.NotContains(t, ctr(t, r.containerd, "images", "ls", "-q"), appTag, "a pod would start with the old build")
			return add(archive("next"), from("next.tar", 3))
		})
		require.NoError(t, err)
		require.Len(t, imported, 1)
		require.Equal(t, "next.tar", imported[0].Archive)
		require.Equal(t, []string{"next.tar", "old.tar"}, r.image(appTag).Archives)
		restoredFrom := func() time.Time {
			tagged, err := r.NameByDigest(t.Context(), appTag)
			require.NoError(t, err)
			return tagged.RestoredFrom
		}
		require.Equal(t, time.Unix(3, 0), restoredFrom())
		moved, err := r.MoveTag(t.Context(), appTag, idOf(t, build(t, "old")))
		require.True(t, moved, err)
		require.Zero(t, restoredFrom(), "the tag has another build")
		_, err = r.Import(t.Context(), archive("third"), from("third.tar", 4))
		require.NoError(t, err)
		require.Zero(t, restoredFrom(), "the archive has moved an existing tag")
	})
}

func TestRealImportedImageHasItsDigestName(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		m := &machine{fixture: r, dir: t.TempDir()}
		m.loseState()
		r.load(map[string]v1.Image{appTag: build(t, "old")})
		old := r.image(appTag)
		byDigest := "site.local/app@" + old.Digest
		require.Equal(t, []string{byDigest}, old.RepoDigests)
		require.NoError(t, r.checkUsable(appTag+"@"+old.Digest))
		imported, err := r.WasImported(t.Context(), byDigest)
		require.True(t, imported, "all pods may use it: %v", err)

		ctr(t, r.containerd, "images", "rm", byDigest) // as nodelet 0.5.0 left it
		r.awaitGone(byDigest)
		m.startAgent(func() bool { return r.criImage(byDigest) != nil })

		_, err = r.Pin(t.Context(), old.ID)
		require.NoError(t, err)
		r.load(map[string]v1.Image{appTag: build(t, "next")})
		pinned, _, err := r.ProtectedImages(t.Context())
		require.NoError(t, err)
		require.Equal(t, []string{appTag}, slices.DeleteFunc(pinned, func(n string) bool { return !strings.HasPrefix(n, "site.local/") }))
		require.NoError(t, r.checkUsable(appTag+"@"+old.Digest), "the digest outlasts the move of the tag")
		changed, err := r.Pin(t.Context(), old.ID)
		require.NoError(t, err)
		require.Equal(t, []string{byDigest}, changed.Names, "it is the only name left")

		r.collect(old.ID)
		m.remove(appTag)
		require.NotContains(t, ctr(t, r.containerd, "images", "ls", "-q"), "site.local/")

		imports, err := r.Import(t.Context(), bytes.NewReader(oci(t, build(t, "old"), nil)), local.ImportOptions{Name: otherTag})
		require.NoError(t, err)
		digestOnly := "site.local/third@" + imports[0].Digest
		_, err = r.Import(t.Context(), bytes.NewReader(oci(t, build(t, "old"), map[string]string{refName: digestOnly})), local.ImportOptions{})
		require.NoError(t, err, "the archive's name is the digest name")
		require.NoError(t, r.checkUsable(digestOnly))
	})
}
