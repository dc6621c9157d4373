package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/store"
)

const testTimeout = 30 * time.Second

// fakeStore is an in-memory Store. An archive is a list of image names, or starts with "bad" or "full" to fail.
type fakeStore struct {
	mu          sync.Mutex
	unavailable bool
	connectErr  error             // simulates a runtime that cannot import
	namingErr   error             // fails a batch after its archives were read
	repeated    bool              // of the last import
	labels      map[string]string // of images, by name
	imported    []string          // names of archives, in order
	tries       map[string]int
	gate        chan struct{} // if set, imports wait for it
}

func (s *fakeStore) connect(context.Context) (Store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unavailable {
		return nil, &UnavailableError{Endpoint: "fake", Err: errors.New("connection refused")}
	}
	if s.connectErr != nil {
		return nil, s.connectErr
	}
	return s, nil
}

func (s *fakeStore) Close() error { return nil }

func (s *fakeStore) Archives(context.Context) (map[string]int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := map[string]int{}
	for _, l := range s.labels {
		counts[l]++
	}
	return counts, nil
}

func (s *fakeStore) ReleaseArchives(_ context.Context, holds func(name, value string) bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.labels, func(_, value string) bool {
		return len(releasedLabels(map[string]string{labelArchive: value}, holds)) > 0
	})
	return nil
}

func (*fakeStore) AddDigestNames(context.Context) error { return nil }

func (s *fakeStore) ImportBatch(ctx context.Context, fill func(AddFunc) error) (all []Imported, err error) {
	err = fill(func(r io.Reader, o ImportOptions) error {
		imported, err := s.add(ctx, r, o)
		all = append(all, imported...)
		return err
	})
	return all, cmp.Or(err, s.namingErr)
}

func (s *fakeStore) add(ctx context.Context, r io.Reader, o ImportOptions) ([]Imported, error) {
	if s.gate != nil {
		select {
		case <-s.gate:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	text, err := io.ReadAll(r)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tries[o.Archive.Name]++
	s.repeated = o.Repeated
	switch {
	case strings.HasPrefix(string(text), "bad"):
		return nil, badArchive("cannot import: it is bad")
	case strings.HasPrefix(string(text), "full"):
		return nil, errors.New("cannot import: the disk is full")
	}
	names := strings.Fields(string(text))
	var out []Imported
	for _, n := range names {
		s.labels[n] = o.Archive.value(len(names))
		out = append(out, Imported{Name: n, Pinned: o.Pin, Archive: o.Archive.Name})
	}
	s.imported = append(s.imported, o.Archive.Name)
	return out, nil
}

func (s *fakeStore) order() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string{}, s.imported...)
}

// testDirectory is a Directory that records its callbacks.
type testDirectory struct {
	*Directory
	t     *testing.T
	store *fakeStore

	mu      sync.Mutex
	reports []string
}

func newTestDirectory(t *testing.T) *testDirectory {
	t.Helper()
	d := &testDirectory{t: t, store: &fakeStore{labels: map[string]string{}, tries: map[string]int{}}}
	db, err := store.Open(filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	d.Directory = NewDirectory(filepath.Join(t.TempDir(), "images"), db, d.store.connect,
		func(archive string, list []Imported) {
			for _, i := range list {
				d.record(fmt.Sprintf("%s: %s pinned=%v", archive, i.Name, i.Pinned))
			}
		},
		func(archive string, err error) { d.record(fmt.Sprintf("%s: %v", filepath.Base(archive), err)) })
	return d
}

func (d *testDirectory) record(text string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reports = append(d.reports, text)
}

func (d *testDirectory) recorded() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return append([]string{}, d.reports...)
}

// put writes an archive with an old mtime.
func (d *testDirectory) put(name, text string) {
	d.t.Helper()
	require.NoError(d.t, os.MkdirAll(d.path, 0o755))
	temp := filepath.Join(d.path, ".new")
	require.NoError(d.t, os.WriteFile(temp, []byte(text), 0o600))
	old := time.Now().Add(-time.Hour)
	require.NoError(d.t, os.Chtimes(temp, old, old))
	require.NoError(d.t, os.Rename(temp, filepath.Join(d.path, name)))
}

func (d *testDirectory) run() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	errCh := make(chan error, 1)
	go func() { errCh <- d.Run(ctx) }()
	return sync.OnceFunc(func() {
		cancel()
		require.NoError(d.t, <-errCh)
	})
}

func (d *testDirectory) await(what string, condition func() bool) {
	d.t.Helper()
	require.Eventually(d.t, condition, testTimeout, 5*time.Millisecond, what)
}

// TestDirectoryOrder checks that archives are imported oldest first and then by name, and other files ignored.
func TestDirectoryOrder(t *testing.T) {
	d := newTestDirectory(t)
	d.put("20.tar", "b:1")
	d.put("10.tar.gz", "a:1 a:2")
	d.put("30.tar.zst", "c:1")
	d.put("40.tgz", "d:1")
	for name, year := range map[string]int{"30.tar.zst": 2020, "20.tar": 2021, "10.tar.gz": 2021} {
		require.NoError(t, os.Chtimes(filepath.Join(d.path, name), time.Time{}, time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)))
	}
	d.put("readme.txt", "no:1")
	d.put(".hidden.tar", "no:2")
	require.NoError(t, os.Mkdir(filepath.Join(d.path, "dir.tar"), 0o755))
	stop := d.run()
	defer stop()
	d.await("all four archives are imported", func() bool { return len(d.recorded()) == 5 })
	require.Equal(t, []string{"30.tar.zst", "10.tar.gz", "20.tar", "40.tgz"}, d.store.order())
	require.Equal(t, []string{"30.tar.zst: c:1 pinned=true", "10.tar.gz: a:1 pinned=true", "10.tar.gz: a:2 pinned=true", "20.tar: b:1 pinned=true", "40.tgz: d:1 pinned=true"}, d.recorded())
}

// TestDirectorySkipsImportedArchives checks that only new or changed archives and removed images cause an import, even after a
// restart.
func TestDirectorySkipsImportedArchives(t *testing.T) {
	d := newTestDirectory(t)
	d.put("a.tar", "a:1 a:2")
	stop := d.run()
	d.await("a.tar is imported", func() bool { return len(d.store.order()) == 1 })
	d.put("b.tar", "b:1")
	d.await("the added b.tar is imported", func() bool { return len(d.store.order()) == 2 })
	stop()

	stop = d.run()
	d.put("c.tar", "c:1")
	d.await("c.tar is imported", func() bool { return len(d.store.order()) == 3 })
	require.Equal(t, []string{"a.tar", "b.tar", "c.tar"}, d.store.order())
	d.put("b.tar", "b:1 b:2")
	d.await("the changed b.tar is imported again", func() bool { return len(d.store.order()) == 4 })
	stop()

	d.store.mu.Lock()
	maps.DeleteFunc(d.store.labels, func(name, _ string) bool { return name == "a:2" })
	d.store.mu.Unlock()
	stop = d.run()
	defer stop()
	d.await("a.tar is imported again after one of its images is removed", func() bool { return len(d.store.order()) == 5 })
	require.Equal(t, "a.tar", d.store.order()[4])
}

// TestDirectoryFailures checks that an invalid archive is reported once, blocks no other, and is retried when it
// changes.
func TestDirectoryFailures(t *testing.T) {
	d := newTestDirectory(t)
	d.put("1.tar", "bad")
	d.put("2.tar", "full")
	d.put("3.tar", "c:1")
	stop := d.run()
	defer stop()
	d.await("all three archives are reported", func() bool { return len(d.recorded()) == 3 })
	for range 3 {
		d.put("again.txt", "") // triggers a scan
	}
	d.put("4.tar", "d:1")
	d.await("4.tar is imported", func() bool { return len(d.recorded()) == 4 })
	require.Equal(t, []string{"1.tar: cannot import: it is bad", "2.tar: cannot import: the disk is full", "3.tar: c:1 pinned=true", "4.tar: d:1 pinned=true"}, d.recorded())
	d.store.mu.Lock()
	require.Equal(t, map[string]int{"1.tar": 1, "2.tar": 1, "3.tar": 1, "4.tar": 1}, d.store.tries)
	d.store.mu.Unlock()
	d.put("1.tar", "a:1")
	d.await("the fixed archive is imported", func() bool { return len(d.store.order()) == 3 })
}

// TestDirectoryRetries checks that only transient failures are retried, with back-off.
func TestDirectoryRetries(t *testing.T) {
	d := newTestDirectory(t)
	a := Archive{Name: "a.tar", Size: 1, ModTime: time.Unix(1, 0)}
	now := time.Now()
	full := errors.New("full")
	for _, wait := range []time.Duration{time.Minute, 2 * time.Minute, 4 * time.Minute, 8 * time.Minute, 16 * time.Minute, 30 * time.Minute, 30 * time.Minute} {
		d.fail(a, full, now)
		require.Equal(t, wait, d.attempts["a.tar"].retryAt.Sub(now))
		require.False(t, d.attempts["a.tar"].permanent)
	}
	require.Len(t, d.recorded(), 1)
	a.Size = 2
	d.fail(a, badArchive("bad"), now)
	require.True(t, d.attempts["a.tar"].permanent)
	require.Equal(t, time.Minute, d.attempts["a.tar"].retryAt.Sub(now))
	require.Len(t, d.recorded(), 2)
}

// TestDirectoryHalfWritten checks that a file is not imported while it is changing.
func TestDirectoryHalfWritten(t *testing.T) {
	d := newTestDirectory(t)
	stop := d.run()
	defer stop()
	d.await("the directory is created", func() bool { _, err := os.Stat(d.path); return err == nil })
	file, err := os.Create(filepath.Join(d.path, "a.tar"))
	require.NoError(t, err)
	for range 15 {
		_, err = file.WriteString("a:1 ")
		require.NoError(t, err)
		time.Sleep(100 * time.Millisecond) // simulates a slow writer
	}
	require.Empty(t, d.recorded())
	require.NoError(t, file.Close())
	d.await("the complete file is imported", func() bool { return len(d.recorded()) > 0 })
	require.Equal(t, 1, d.store.tries["a.tar"])
}

// TestDirectoryWithoutContainerd checks that imports wait for containerd.
func TestDirectoryWithoutContainerd(t *testing.T) {
	d := newTestDirectory(t)
	d.store.unavailable = true
	d.put("a.tar", "a:1")
	stop := d.run()
	defer stop()
	ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
	defer cancel()
	require.False(t, d.Await(ctx), "Await times out while containerd is unavailable")
	require.Empty(t, d.recorded())
	d.store.mu.Lock()
	d.store.unavailable = false
	d.store.mu.Unlock()
	d.await("a.tar is imported", func() bool { return len(d.recorded()) == 1 })
}

// TestDirectoryWithOtherRuntime checks that an unsupported runtime is reported once and does not block Await.
func TestDirectoryWithOtherRuntime(t *testing.T) {
	d := newTestDirectory(t)
	d.store.connectErr = errors.New("cannot manage images: the runtime is cri-o")
	d.put("a.tar", "a:1")
	stop := d.run()
	defer stop()
	d.await("the error is reported", func() bool { return len(d.recorded()) == 1 })
	require.Equal(t, []string{"images: cannot manage images: the runtime is cri-o"}, d.recorded())
	d.await("idle", func() bool { return !d.Await(t.Context()) })
	d.put("b.tar", "b:1")
	d.await("idle again", func() bool { return !d.Await(t.Context()) })
	require.Len(t, d.recorded(), 1)
}

// TestDirectoryAwait checks that Await returns once all pending archives are imported, and at once if none is pending.
func TestDirectoryAwait(t *testing.T) {
	d := newTestDirectory(t)
	d.store.gate = make(chan struct{})
	d.put("1.tar", "a:1")
	d.put("2.tar", "b:1")
	defer d.run()()
	importedAtWake := make(chan int)
	go func() {
		d.Await(t.Context())
		importedAtWake <- len(d.store.order())
	}()
	d.store.gate <- struct{}{}
	d.store.gate <- struct{}{}
	require.Equal(t, 2, <-importedAtWake)
	require.False(t, d.Await(t.Context()))
}

func TestOnlyAnUnchangedArchiveIsRepeated(t *testing.T) {
	written := time.Unix(1e9, 5e8)
	write := func(d *testDirectory, text string, at time.Time) {
		d.put("a.tar", text)
		require.NoError(t, os.Chtimes(filepath.Join(d.path, "a.tar"), at, at))
	}
	scan := func(d *testDirectory) {
		_, err := d.scan(t.Context())
		require.NoError(t, err)
	}
	for name, c := range map[string]struct {
		change   func(d *testDirectory)
		repeated bool
	}{
		"unchanged":                {func(*testDirectory) {}, true},
		"restored by tar":          {func(d *testDirectory) { write(d, "a:1", written.Truncate(time.Second)) }, true},
		"unreadable for a while":   {func(d *testDirectory) { require.NoError(t, os.RemoveAll(d.path)); scan(d); write(d, "a:1", written) }, true},
		"other size":               {func(d *testDirectory) { write(d, "a:12", written) }, false},
		"other time in its second": {func(d *testDirectory) { write(d, "a:1", written.Add(time.Millisecond)) }, false},
		"removed and added again": {func(d *testDirectory) {
			require.NoError(t, os.Remove(filepath.Join(d.path, "a.tar")))
			scan(d)
			write(d, "a:1", written)
		}, false},
		"link to a missing disk": {func(d *testDirectory) {
			path := filepath.Join(d.path, "a.tar")
			require.NoError(t, errors.Join(os.Remove(path), os.Symlink("missing", path)))
			scan(d)
			write(d, "a:1", written)
		}, true},
		"never named": {func(d *testDirectory) {
			d.store.namingErr = errors.New("full")
			write(d, "a:12", written)
			scan(d)
			d.store.namingErr = nil
			clear(d.attempts)
		}, false},
	} {
		d := newTestDirectory(t)
		write(d, "a:1", written)
		scan(d)
		require.False(t, d.store.repeated, name)
		c.change(d)
		clear(d.store.labels)
		d.history = loadHistory(d.history.db)
		tries := d.store.tries["a.tar"]
		scan(d)
		require.Equal(t, tries+1, d.store.tries["a.tar"], name)
		require.Equal(t, c.repeated, d.store.repeated, name)
	}
}

// TestDirectoryStopsInImport checks that cancellation interrupts an import without reporting a failure.
func TestDirectoryStopsInImport(t *testing.T) {
	d := newTestDirectory(t)
	d.store.gate = make(chan struct{})
	d.put("1.tar", "a:1")
	stop := d.run()
	d.await("busy", func() bool { d.mu.Lock(); defer d.mu.Unlock(); return d.busy })
	stop()
	require.Empty(t, d.recorded())
}

// TestDirectoryCannotBeRead checks that the error is reported once.
func TestDirectoryCannotBeRead(t *testing.T) {
	d := newTestDirectory(t)
	require.NoError(t, os.WriteFile(d.path, nil, 0o600))
	stop := d.run()
	d.await("both errors are reported", func() bool { return len(d.recorded()) == 2 })
	stop()
	require.Contains(t, d.recorded()[0], "images: cannot create the image archive directory")
	require.Contains(t, d.recorded()[1], "images: cannot list the image archives")
}

func TestPinEndsWhenNoArchiveHoldsTheImage(t *testing.T) {
	path := func(d *testDirectory) string { return filepath.Join(d.path, "app.tar") }
	for name, c := range map[string]struct {
		change func(d *testDirectory)
		pinned []string
	}{
		"unchanged":      {func(*testDirectory) {}, []string{"app:1"}},
		"replaced":       {func(d *testDirectory) { d.put("app.tar", "app:22") }, []string{"app:22"}},
		"removed":        {func(d *testDirectory) { require.NoError(t, os.Remove(path(d))) }, nil},
		"renamed":        {func(d *testDirectory) { require.NoError(t, os.Rename(path(d), path(d)+".gz")) }, []string{"app:1"}},
		"invalid":        {func(d *testDirectory) { d.put("app.tar", "bad") }, []string{"app:1"}},
		"lost directory": {func(d *testDirectory) { require.NoError(t, os.RemoveAll(d.path)) }, []string{"app:1"}},
		"link to a missing disk": {func(d *testDirectory) {
			require.NoError(t, errors.Join(os.Remove(path(d)), os.Symlink("missing", path(d))))
		}, []string{"app:1"}},
	} {
		d := newTestDirectory(t)
		for i, step := range []func(*testDirectory){func(d *testDirectory) { d.put("app.tar", "app:1") }, c.change} {
			step(d)
			_, err := d.scan(t.Context())
			require.NoError(t, err)
			require.Equal(t, name == "lost directory" && i > 0, d.endPins(t.Context()) != nil, name)
		}
		require.Equal(t, c.pinned, slices.Sorted(maps.Keys(d.store.labels)), name)
	}
}

func TestPinOutlastsOneArchive(t *testing.T) {
	gone, kept := Archive{Name: "gone.tar"}, Archive{Name: "kept.tar"}
	released := func(more map[string]string) []string {
		labels := map[string]string{labelPinned: valuePinned, gone.label(): gone.value(1)}
		maps.Copy(labels, more)
		return releasedLabels(labels, func(name, _ string) bool { return name == kept.Name })
	}
	require.Equal(t, []string{gone.label(), labelPinned}, released(nil))
	require.Equal(t, []string{gone.label()}, released(map[string]string{kept.label(): kept.value(1)}))
	require.Equal(t, []string{gone.label()}, released(map[string]string{labelKeepPin: valuePinned}))
}

func TestEmptyDirectoryDelaysNoPull(t *testing.T) {
	d := newTestDirectory(t)
	d.store.unavailable = true
	defer d.run()()
	d.await("the scan has ended", func() bool {
		d.Directory.mu.Lock()
		defer d.Directory.mu.Unlock()
		return !d.busy
	})
}
