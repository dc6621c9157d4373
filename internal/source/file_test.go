package source

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testTimeout = 20 * time.Second

func manifest(name, image string) string {
	return fmt.Sprintf("apiVersion: v1\nkind: Pod\nmetadata: {name: %s}\nspec:\n  containers:\n  - {name: main, image: %q}\n", name, image)
}

// write replaces a file atomically.
func write(t *testing.T, path, text string) {
	t.Helper()
	tmp := filepath.Join(filepath.Dir(path), ".tmp")
	require.NoError(t, os.WriteFile(tmp, []byte(text), 0o600))
	require.NoError(t, os.Rename(tmp, path))
}

type runner interface {
	Run(context.Context, chan<- objects.Set) error
}

// start runs a source until the test ends.
func start(t *testing.T, r runner) chan objects.Set {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	out, done := make(chan objects.Set), make(chan error, 1)
	go func() { done <- r.Run(ctx, out) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	return out
}

// summary formats a source's update as "name=image" for each pod and "!Reason" for each problem. "(kept)" marks
// KeptLastGood.
func summary(s objects.Set) string {
	var b strings.Builder
	for _, p := range s.Pods {
		fmt.Fprintf(&b, "%s=%s ", p.Name, p.Spec.Containers[0].Image)
	}
	for _, p := range s.Problems {
		kept := ""
		if p.KeptLastGood {
			kept = "(kept)"
		}
		fmt.Fprintf(&b, "!%s%s ", p.Reason, kept)
	}
	return strings.TrimSpace(b.String())
}

// waitForUpdate receives updates until one has the given summary.
func waitForUpdate(t *testing.T, out <-chan objects.Set, want string) objects.Set {
	t.Helper()
	deadline := time.After(testTimeout)
	last := "no set"
	for {
		select {
		case s := <-out:
			if last = summary(s); last == want {
				return s
			}
		case <-deadline:
			t.Fatalf("want %q, last was %q", want, last)
		}
	}
}

// requireNoUpdate fails if an update that matches bad arrives within d.
func requireNoUpdate(t *testing.T, out <-chan objects.Set, d time.Duration, bad func(objects.Set) bool) {
	t.Helper()
	end := time.After(d)
	for {
		select {
		case s := <-out:
			if bad(s) {
				t.Fatalf("unexpected set: %q", summary(s))
			}
		case <-end:
			return
		}
	}
}

func anyUpdate(objects.Set) bool { return true }

// TestDirectory covers the choice of files, and files with several documents.
func TestDirectory(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "b.yml"), manifest("b", "i")+"---\n"+manifest("c", "i")+"---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: m}\n")
	write(t, filepath.Join(dir, "a.json"), `{"apiVersion":"v1","kind":"List","items":[{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a","namespace":"x","uid":"1"},"spec":{"containers":[{"name":"m","image":"i"}]}},{"apiVersion":"v1","kind":"Secret","metadata":{"name":"s"}}]}`)
	write(t, filepath.Join(dir, ".hidden.yaml"), manifest("hidden", "i"))
	for _, name := range []string{"etcd.manifest", "UPPER.YAML", "plain"} {
		write(t, filepath.Join(dir, name), manifest(strings.ToLower(strings.TrimSuffix(name, filepath.Ext(name))), "i"))
	}
	copies := []string{"#a.yaml#", "b.yml.bak", "b.yml.dpkg-dist", "b.yml.rpmnew", "b.yml.swp", "b.yml~"}
	for _, name := range copies {
		write(t, filepath.Join(dir, name), manifest("copy", "i"))
	}
	write(t, filepath.Join(dir, "s.yaml"), "apiVersion: apps.kruise.io/v1alpha1\nkind: SidecarSet\nmetadata: {name: set, namespace: any}\nspec: {namespace: x, selector: {matchLabels: {a: b}}, containers: [{name: c, image: i}]}\nstatus: {matchedPods: 3}\n")
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "sub.yaml"), 0o700))
	write(t, filepath.Join(dir, "sub.yaml", "d.yaml"), manifest("deep", "i"))
	out := start(t, &File{Path: dir})
	s := <-out
	require.Equal(t, "b=i c=i etcd=i plain=i upper=i a=i"+strings.Repeat(" !Ignored", len(copies))+" !InSubdirectory", summary(s))
	for i, name := range copies {
		require.Equal(t, "ignoring "+filepath.Join(dir, name)+": its name indicates a backup", s.Problems[i].Message)
		require.True(t, s.Problems[i].IsInformational())
	}
	require.Equal(t, "file", s.Source)
	require.Len(t, objects.OfType[*corev1.ConfigMap](s.Objects), 1)
	require.Len(t, objects.OfType[*corev1.Secret](s.Objects), 1)
	set := s.SidecarSets[0]
	require.Equal(t, "set", set.Name)
	require.Empty(t, set.Namespace)
	require.Empty(t, set.Status)
	require.Equal(t, map[string]string{corev1.LabelMetadataName: "x"}, set.Spec.NamespaceSelector.MatchLabels)
	require.Equal(t, corev1.PullAlways, set.Spec.Containers[0].ImagePullPolicy, "SidecarSets have their defaults")
	require.Equal(t, filepath.Join(dir, "s.yaml"), set.Annotations[pod.OriginAnnotation])
	a := s.Pods[5]
	require.Equal(t, "x", a.Namespace)
	require.Empty(t, a.UID, "only the agent assigns UIDs")
	require.Equal(t, "default", s.Pods[0].Namespace)
	require.Empty(t, s.Pods[0].Spec.RestartPolicy, "the user's pod is not defaulted")
	require.Equal(t, "file", pod.Source(a))
	require.Equal(t, filepath.Join(dir, "a.json"), pod.Origin(a))
}

// An invalid edit keeps the last valid version until the file is removed (INV-25).
func TestLastGoodStays(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "a.yaml")
	write(t, file, manifest("a", "one")+"---\n"+manifest("b", "one"))
	out := start(t, &File{Path: dir})
	waitForUpdate(t, out, "a=one b=one")

	write(t, file, manifest("a", "two")+"---\n"+strings.Replace(manifest("b", "two"), "spec:", "spec:\n  schedulingGates: [{name: wait}]", 1))
	s := waitForUpdate(t, out, "a=one b=one !Unsupported(kept)")
	require.Equal(t, file+`: cannot accept Pod default/b at line 12: spec.schedulingGates: Forbidden: not supported yet: scheduling gates, which would never be lifted here; the last good version stays in force for the whole manifest, including Pod default/a`, s.Problems[0].Message)
	require.Empty(t, s.IncompleteOrigins, "all objects in the file were identified")

	write(t, file, manifest("a", "three")+"---\n{broken")
	s = waitForUpdate(t, out, "a=one b=one !Syntax(kept)")
	require.Equal(t, []string{file}, s.IncompleteOrigins)

	write(t, file, "")
	waitForUpdate(t, out, "a=one b=one !Empty(kept)")

	write(t, file, manifest("a", "four"))
	waitForUpdate(t, out, "a=four")
	require.NoError(t, os.Remove(file))
	waitForUpdate(t, out, "")
}

// TestOtherKinds checks that kinds other than Pod are not errors.
func TestOtherKinds(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "a.yaml")
	write(t, file, manifest("a", "i")+"---\napiVersion: v1\nkind: Route\nmetadata: {name: web}\n---\napiVersion: v1\nkind: Namespace\nmetadata: {name: old}\n---\nkind: PodDisruptionBudget\napiVersion: policy/v1\nmetadata: {name: reader}\n")
	out := start(t, &File{Path: dir})
	s := waitForUpdate(t, out, "a=i !NeedsCluster !WithoutEffect")
	require.Equal(t, file+`: no effect on one node: Namespace old, PodDisruptionBudget reader`, s.Problems[1].Message)
	require.Contains(t, s.Problems[0].Message, file+": Route web: ignored")
	require.True(t, s.Problems[0].IsInformational())
	require.Empty(t, s.IncompleteOrigins)
	write(t, file, strings.Replace(manifest("a", "i"), "Pod", "pod", 1))
	waitForUpdate(t, out, "a=i !Kind(kept)")
}

// TestSlowFile checks that a file that is slow to parse keeps its pods and delays no other file. Files that disappear
// meanwhile are kept, because it may be one of them, renamed.
func TestSlowFile(t *testing.T) {
	dir := t.TempDir()
	slow, next := filepath.Join(dir, "slow.yaml"), filepath.Join(dir, "next.yaml")
	write(t, slow, manifest("slow", "one"))
	done := make(chan struct{})
	out := start(t, &File{Path: dir, parse: func(source, origin string, data []byte) parsedManifest {
		if strings.Contains(string(data), "two") {
			<-done
		}
		return parse(source, origin, data)
	}})
	waitForUpdate(t, out, "slow=one")
	write(t, slow, manifest("slow", "two"))
	write(t, next, manifest("next", "i"))
	waitForUpdate(t, out, "next=i slow=one")
	require.NoError(t, os.Remove(next))
	requireNoUpdate(t, out, 2*removalDelay, anyUpdate)
	close(done)
	waitForUpdate(t, out, "slow=two")
}

// The file that first defined an object keeps it, regardless of the order of file names.
func TestDuplicates(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "m.yaml"), manifest("p", "m"))
	out := start(t, &File{Path: dir})
	waitForUpdate(t, out, "p=m")
	write(t, filepath.Join(dir, "a.yaml"), manifest("p", "a"))
	s := waitForUpdate(t, out, "p=m !Duplicate")
	require.Equal(t, fmt.Sprintf("cannot use Pod default/p of %s/a.yaml: %s/m.yaml already defines it; remove or rename one of them", dir, dir), s.Problems[0].Message)
	require.NoError(t, os.Remove(filepath.Join(dir, "m.yaml")))
	waitForUpdate(t, out, "p=a")
	write(t, filepath.Join(dir, "a.yaml"), manifest("p", "a")+"---\n"+manifest("p", "b"))
	s = waitForUpdate(t, out, "p=a !Duplicate")
	require.Contains(t, s.Problems[0].Message, "the first is at line 1")
}

// Renaming a file does not remove its pod.
func TestRenamedFile(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "a.yaml"), manifest("p", "i"))
	out := start(t, &File{Path: dir})
	waitForUpdate(t, out, "p=i")
	require.NoError(t, os.Rename(filepath.Join(dir, "a.yaml"), filepath.Join(dir, "b.yaml")))
	for {
		s := <-out
		require.Len(t, s.Pods, 1)
		if pod.Origin(s.Pods[0]) == filepath.Join(dir, "b.yaml") {
			break
		}
	}
}

// An editor that moves the old version away first does not stop the pod.
func TestMoveAwayThenWrite(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "a.yaml")
	write(t, file, manifest("p", "one"))
	out := start(t, &File{Path: dir})
	waitForUpdate(t, out, "p=one")
	require.NoError(t, os.Rename(file, file+"~"))
	f, err := os.Create(file)
	require.NoError(t, err)
	_, err = f.WriteString(manifest("p", "two"))
	require.NoError(t, err)
	require.NoError(t, f.Close())
	for s := range out {
		require.Len(t, s.Pods, 1)
		if s.Pods[0].Spec.Containers[0].Image == "two" {
			return
		}
	}
}

// A file that is still being written is not read, even if its content so far is valid (INV-25).
func TestHalfWritten(t *testing.T) {
	dir := t.TempDir()
	out := start(t, &File{Path: dir})
	waitForUpdate(t, out, "")
	f, err := os.Create(filepath.Join(dir, "a.yaml"))
	require.NoError(t, err)
	_, err = f.WriteString(manifest("p", "i"))
	require.NoError(t, err)
	requireNoUpdate(t, out, 300*time.Millisecond, anyUpdate)
	_, err = f.WriteString("  - {name: second, image: i}\n")
	require.NoError(t, err)
	require.NoError(t, f.Close())
	s := waitForUpdate(t, out, "p=i")
	require.Len(t, s.Pods[0].Spec.Containers, 2)
}

// The wait for a writer that never closes the file times out.
func TestWriterTimeout(t *testing.T) {
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, "a.yaml"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, f.Close()) })
	_, err = f.WriteString(manifest("p", "i"))
	require.NoError(t, err)
	require.Equal(t, "p=i", summary(<-start(t, &File{Path: dir})), "the first update includes the open file")
}

// A mounted ConfigMap is updated by swapping the symlink ..data.
func TestConfigMapSymlinkUpdate(t *testing.T) {
	dir := t.TempDir()
	version := func(name, image string) {
		require.NoError(t, os.MkdirAll(filepath.Join(dir, name), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name, "a.yaml"), []byte(manifest("p", image)), 0o600))
		require.NoError(t, os.Symlink(name, filepath.Join(dir, "..data_tmp")))
		require.NoError(t, os.Rename(filepath.Join(dir, "..data_tmp"), filepath.Join(dir, "..data")))
	}
	version("..1", "one")
	require.NoError(t, os.Symlink("..data/a.yaml", filepath.Join(dir, "a.yaml")))
	out := start(t, &File{Path: dir, ScanPeriod: time.Hour})
	waitForUpdate(t, out, "p=one")
	version("..2", "two")
	waitForUpdate(t, out, "p=two")
}

// A change to a symlink's target outside the directory is detected.
func TestLinkTarget(t *testing.T) {
	dir, targetDir := t.TempDir(), t.TempDir()
	write(t, filepath.Join(targetDir, "real.yaml"), manifest("p", "one"))
	require.NoError(t, os.Symlink(filepath.Join(targetDir, "real.yaml"), filepath.Join(dir, "a.yaml")))
	out := start(t, &File{Path: dir, ScanPeriod: time.Hour})
	waitForUpdate(t, out, "p=one")
	write(t, filepath.Join(targetDir, "real.yaml"), manifest("p", "two"))
	waitForUpdate(t, out, "p=two")
	require.NoError(t, os.Remove(filepath.Join(targetDir, "real.yaml")))
	waitForUpdate(t, out, "p=two !Unreadable(kept)")
}

// A path that does not exist is an empty set; it may appear later.
func TestMissing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "manifests")
	out := start(t, &File{Path: dir, ScanPeriod: time.Hour})
	waitForUpdate(t, out, "!Missing")
	next := filepath.Join(filepath.Dir(dir), "next")
	require.NoError(t, os.Mkdir(next, 0o700))
	write(t, filepath.Join(next, "a.yaml"), manifest("p", "one"))
	require.NoError(t, os.Rename(next, dir))
	waitForUpdate(t, out, "p=one")
	write(t, filepath.Join(dir, "a.yaml"), manifest("p", "two"))
	waitForUpdate(t, out, "p=two")
	require.NoError(t, os.RemoveAll(dir))
	waitForUpdate(t, out, "!Missing")
}

func TestMissingAncestors(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b", "c")
	out := start(t, &File{Path: dir, ScanPeriod: time.Hour})
	waitForUpdate(t, out, "!Missing")
	require.NoError(t, os.MkdirAll(dir, 0o700))
	write(t, filepath.Join(dir, "a.yaml"), manifest("p", "one"))
	waitForUpdate(t, out, "p=one")
	write(t, filepath.Join(dir, "a.yaml"), manifest("p", "two"))
	waitForUpdate(t, out, "p=two")
}

// A symlink that is created later is followed too.
func TestSymlinkCreatedAfterStart(t *testing.T) {
	dir, targetDir := t.TempDir(), t.TempDir()
	out := start(t, &File{Path: dir, ScanPeriod: time.Hour})
	waitForUpdate(t, out, "")
	write(t, filepath.Join(targetDir, "real.yaml"), manifest("p", "one"))
	require.NoError(t, os.Symlink(filepath.Join(targetDir, "real.yaml"), filepath.Join(dir, "a.yaml")))
	waitForUpdate(t, out, "p=one")
	write(t, filepath.Join(targetDir, "real.yaml"), manifest("p", "two"))
	waitForUpdate(t, out, "p=two")
}

func TestSingleFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pods")
	write(t, file, manifest("p", "one"))
	out := start(t, &File{Path: file, ScanPeriod: time.Hour})
	waitForUpdate(t, out, "p=one")
	write(t, file, manifest("p", "two"))
	waitForUpdate(t, out, "p=two")
}

// INV-6: an unreadable path is not an empty set. The test uses a symlink loop, because root ignores permissions.
func TestUnreadable(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "m")
	require.NoError(t, os.Symlink("m", dir))
	f := &File{Path: dir, ScanPeriod: 20 * time.Millisecond}
	out := start(t, f)
	requireNoUpdate(t, out, 300*time.Millisecond, anyUpdate)
	require.Equal(t, "Unreadable", f.Problems()[0].Reason)
	good := filepath.Join(filepath.Dir(dir), "good")
	require.NoError(t, os.Mkdir(good, 0o700))
	write(t, filepath.Join(good, "a.yaml"), manifest("p", "i"))
	swap := func(target string) {
		require.NoError(t, os.Symlink(target, dir+".new"))
		require.NoError(t, os.Rename(dir+".new", dir))
	}
	swap("good")
	waitForUpdate(t, out, "p=i")
	swap("m")
	waitForUpdate(t, out, "p=i !Unreadable(kept)")
}

func TestUnreadableFileTypes(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "big.yaml"), manifest("p", "i"))
	require.NoError(t, os.Truncate(filepath.Join(dir, "big.yaml"), bytesMax+1))
	require.NoError(t, syscall.Mkfifo(filepath.Join(dir, "pipe.yaml"), 0o600))
	s := <-start(t, &File{Path: dir})
	require.Equal(t, "!Unreadable !Unreadable", summary(s))
	require.Contains(t, s.Problems[0].Message, "is larger than 10 MiB; put its objects into several files")
	require.Contains(t, s.Problems[1].Message, "a pipe")
}

// The last good version survives a restart, unless its file was removed.
func TestLastGoodAcrossRestart(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "a.yaml")
	good := parse(objects.FileSource, file, []byte(manifest("p", "old")))
	other := parse(objects.FileSource, filepath.Join(dir, "gone.yaml"), []byte(manifest("q", "old")))
	set := filepath.Join(dir, "set.yaml")
	sets := parse(objects.FileSource, set, []byte(setManifest("mesh", "proxy", "old")))
	objectsOf := func(p parsedManifest) (all []objects.Object) {
		for _, it := range p.items {
			o, ok := it.value.(objects.Object)
			require.True(t, ok)
			all = append(all, o)
		}
		return all
	}
	// ConfigMaps and PersistentVolumeClaims survive it too.
	const dataManifest = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: words}\n---\napiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: data}\n" +
		"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\n"
	dataFile := filepath.Join(dir, "words.yaml")
	dataObjects := parse(objects.FileSource, dataFile, []byte(dataManifest))
	require.Len(t, dataObjects.items, 2)
	write(t, dataFile, "{{{")
	write(t, file, "{{{")
	write(t, set, setManifest("mesh", "proxy", " new"))
	out := start(t, &File{Path: dir, LastGood: map[string][]objects.Object{file: objectsOf(good), set: objectsOf(sets), dataFile: objectsOf(dataObjects), filepath.Join(dir, "gone.yaml"): objectsOf(other)}})
	s := <-out
	require.Equal(t, "p=old !Syntax(kept) !Invalid(kept) !Syntax(kept)", summary(s))
	require.Len(t, objects.OfType[*corev1.ConfigMap](s.Objects), 1)
	require.Len(t, objects.OfType[*corev1.PersistentVolumeClaim](s.Objects), 1)
	require.Len(t, s.SidecarSets, 1)
	require.Equal(t, "old", s.SidecarSets[0].Spec.Containers[0].Image)
}

type stubWatcher struct{ error }

func (n stubWatcher) Add(string) error    { return n.error }
func (n stubWatcher) Remove(string) error { return nil }
func (n stubWatcher) Close() error        { return nil }

// Without inotify the source polls, and reports a problem.
func TestInotifyLimits(t *testing.T) {
	for name, open := range map[string]func() (watcher, error){
		"instances": func() (watcher, error) { return nil, syscall.EMFILE },
		"watches":   func() (watcher, error) { return stubWatcher{syscall.ENOSPC}, nil },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			out := start(t, &File{Path: dir, ScanPeriod: time.Hour, newWatcher: open})
			s := waitForUpdate(t, out, "!NoEvents")
			require.Contains(t, s.Problems[0].Message, "an inotify limit is reached")
			write(t, filepath.Join(dir, "a.yaml"), manifest("p", "i"))
			waitForUpdate(t, out, "p=i !NoEvents")
		})
	}
}

// A consumer that is slow gets the newest set, not all of them.
func TestLatestWins(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "a.yaml")
	f := &File{Path: dir}
	out := start(t, f)
	for i := range 5 {
		write(t, file, manifest("p", fmt.Sprintf("i%d", i)))
		time.Sleep(30 * time.Millisecond)
	}
	require.Eventually(t, func() bool { return summary(<-out) == "p=i4" }, testTimeout, 50*time.Millisecond)
	requireNoUpdate(t, out, 200*time.Millisecond, anyUpdate)
	now := time.Now()
	require.NoError(t, os.Chtimes(file, now, now))
	requireNoUpdate(t, out, 200*time.Millisecond, anyUpdate) // an equal set is not sent again
}

func TestRelativePath(t *testing.T) {
	require.ErrorContains(t, (&File{Path: "x"}).Run(t.Context(), nil), "not absolute")
}
