package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/checkpoint"
)

// pods returns a manifest for words such as "a=1". The image "typo" has a misspelt field, and "syntax" cannot be parsed. The
// word "garbage" is a document without a name.
func pods(words string) string {
	var text strings.Builder
	for word := range strings.FieldsSeq(words) {
		name, image, _ := strings.Cut(word, "=")
		switch text.WriteString("---\n"); {
		case word == "garbage":
			text.WriteString("{{{\n")
		case image == "typo":
			text.WriteString(strings.Replace(manifest(name, "1"), "image:", "imaeg:", 1))
		case image == "syntax":
			text.WriteString(manifest(name, "1") + "  - [\n")
		default:
			text.WriteString(manifest(name, image))
		}
	}
	return text.String()
}

func podsOf(s objects.Set) string { return summary(objects.Set{Pods: s.Pods}) }

// restarted returns the store of an agent that has stored a set.
func restarted(s objects.Set) *lastGoodStore {
	stored := map[string][]objects.Object{}
	for _, p := range s.Pods {
		stored[pod.Origin(p)] = append(stored[pod.Origin(p)], p)
	}
	h := newLastGoodStore(objects.FileSource, stored)
	h.omissions.restore(s.Omissions)
	return h
}

type files map[string]string // by name, in the form that the function pods takes

// deliver writes the files, and then removes the others.
func deliver(h *lastGoodStore, next files, gap time.Duration) objects.Set {
	h.now = h.now.Add(time.Minute)
	for name, words := range next {
		h.replace(name, parse(objects.FileSource, name, []byte(pods(words))))
	}
	h.now = h.now.Add(gap)
	for name := range h.origins {
		if _, stays := next[name]; !stays {
			h.forget(name)
		}
	}
	return h.buildSet()
}

func TestInvalidObjectRejectsItsFile(t *testing.T) {
	for name, c := range map[string]struct {
		before, after files
		gap           time.Duration
		want          string
	}{
		"edit":                        {files{"f": "a=1 b=1"}, files{"f": "a=2 b=typo"}, 0, "a=1 b=1"},
		"edit that adds and removes":  {files{"f": "a=1 b=1"}, files{"f": "b=typo c=1"}, 0, "a=1 b=1"},
		"syntax":                      {files{"f": "a=1 b=1"}, files{"f": "a=2 b=syntax"}, 0, "a=1 b=1"},
		"renamed object":              {files{"f": "a=1 b=1"}, files{"f": "a=2 c=typo"}, 0, "a=1 b=1"},
		"new object":                  {files{"f": "a=1"}, files{"f": "a=2 b=typo"}, 0, "a=1"},
		"new object with syntax":      {files{"f": "a=1"}, files{"f": "a=2 b=syntax"}, 0, "a=1"},
		"new garbage":                 {files{"f": "a=1"}, files{"f": "a=2 garbage"}, 0, "a=1"},
		"new object and a rename":     {files{"f": "a=1"}, files{"g": "a=2 b=typo"}, time.Minute, "a=1"},
		"second invalid object":       {files{"f": "a=1 b=typo"}, files{"f": "a=2 b=typo c=typo"}, 0, "a=1"},
		"first install":               {files{}, files{"f": "a=1 b=typo"}, 0, "a=1"},
		"never valid":                 {files{"f": "a=1 b=typo"}, files{"f": "a=2 b=typo"}, 0, "a=2"},
		"never valid syntax":          {files{"f": "a=1 b=syntax"}, files{"f": "a=2 b=syntax"}, 0, "a=2"},
		"never valid, and a removal":  {files{"f": "a=1 b=typo c=1"}, files{"f": "a=2 b=typo"}, 0, "a=2"},
		"other file":                  {files{"f": "a=1", "g": "b=1"}, files{"f": "a=typo", "g": "b=2"}, 0, "a=1 b=2"},
		"rename":                      {files{"f": "a=1 b=1 c=1"}, files{"g": "a=2 b=typo"}, time.Minute, "a=1 b=1 c=1"},
		"rename with syntax":          {files{"f": "a=1"}, files{"g": "a=syntax"}, time.Minute, "a=1"},
		"rename with a lost part":     {files{"f": "a=1 b=1"}, files{"g": "a=2 garbage"}, time.Minute, "a=1 b=1"},
		"rename to garbage":           {files{"f": "a=1"}, files{"g": "garbage"}, 0, "a=1"},
		"rename to an empty file":     {files{"f": "a=1"}, files{"g": ""}, 0, "a=1"},
		"rename of file and object":   {files{"f": "a=1"}, files{"g": "b=typo"}, 0, "a=1"},
		"split":                       {files{"f": "a=1 b=1"}, files{"g": "a=2", "h": "b=typo"}, time.Minute, "a=2 b=1"},
		"split off":                   {files{"f": "a=1 b=1"}, files{"f": "a=2", "g": "b=syntax"}, 0, "a=2 b=1"},
		"merge":                       {files{"f": "a=1", "g": "b=1"}, files{"f": "a=2 b=typo"}, time.Minute, "a=1 b=1"},
		"merge with syntax":           {files{"f": "a=1", "g": "b=1"}, files{"f": "a=syntax b=2"}, time.Minute, "a=1 b=1"},
		"removal beside an old error": {files{"f": "a=1", "g": "b=1"}, files{"g": "b=syntax"}, time.Minute, "b=1"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newLastGoodStore(objects.FileSource, nil)
			deliver(h, c.before, 0)
			set := deliver(h, c.after, c.gap)
			require.Equal(t, c.want, podsOf(set))
			require.NotEmpty(t, set.Problems)
			require.Equal(t, c.want, podsOf(deliver(h, c.after, c.gap)), "delivered again")
			require.Equal(t, c.want, podsOf(deliver(restarted(set), c.after, 0)), "after a restart")

			fixed := deliver(h, files{"g": "z=3"}, 0)
			require.Equal(t, "z=3", summary(fixed))
		})
	}
}

func TestOnlyAnAcceptedInvalidObjectHoldsNothingBack(t *testing.T) {
	const restart = "restart"
	for name, c := range map[string]struct {
		steps []string // FILE:CONTENT, or restart
		want  string
	}{
		"after a restart":          {[]string{"f:a=1 b=typo", restart, "f:a=1 b=typo", "f:a=2 b=typo"}, "a=2"},
		"edited during a restart":  {[]string{"f:a=1 b=typo", restart, "f:a=2 b=typo"}, "a=2"},
		"added during a restart":   {[]string{"f:a=1", restart, "f:a=2 b=typo"}, "a=1"},
		"after a rejected edit":    {[]string{"f:a=1 b=typo", "f:a=typo b=typo", "f:a=2 b=typo"}, "a=2"},
		"after a rename":           {[]string{"f:a=1 b=typo", "g:a=1 b=typo", "g:a=2 b=typo"}, "a=2"},
		"added alone":              {[]string{"f:a=1", "f:a=1 b=typo", "f:a=2 b=typo"}, "a=1"},
		"added after a restart":    {[]string{"f:a=1", restart, "f:a=1", "f:a=1 b=typo", "f:a=2 b=typo"}, "a=1"},
		"added after a correction": {[]string{"f:a=1 b=typo", "f:a=1", "f:a=2 b=typo"}, "a=1"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newLastGoodStore(objects.FileSource, nil)
			var set objects.Set
			for _, step := range c.steps {
				if file, content, isFile := strings.Cut(step, ":"); isFile {
					set = deliver(h, files{file: content}, 0)
				} else {
					h = restarted(set)
				}
			}
			require.Equal(t, c.want, podsOf(set))
		})
	}
}

func TestRemovalIsNotDelayedByGarbageOfAnotherDelivery(t *testing.T) {
	h := newLastGoodStore(objects.FileSource, nil)
	deliver(h, files{"f": "a=1"}, 0)
	require.Equal(t, "!Syntax", summary(deliver(h, files{"g": "garbage"}, deliveryWindow)))
}

func TestForbiddenUpdateRejectsItsFile(t *testing.T) {
	const immutable = "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\nimmutable: true\ndata: {k: VALUE}\n"
	const cold = "---\n{apiVersion: apps.kruise.io/v1alpha1, kind: SidecarSet, metadata: {name: s},\n" +
		" spec: {selector: {matchLabels: {app: web}}, containers: [{name: s, image: a}]}}\n"
	for name, versions := range map[string][2]string{
		"ConfigMap":      {immutable, strings.Replace(immutable, "VALUE", "other", 1)},
		"claim template": {statefulSet("db", "", "data"), statefulSet("db", "", "pgdata")},
		"upgrade type":   {cold, strings.Replace(cold, "image: a", "image: a, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e}", 1)},
	} {
		t.Run(name, func(t *testing.T) {
			h := newLastGoodStore(objects.FileSource, nil)
			before := loadManifest(h, "/m", deployment("web", 1, "a:1")+versions[0])
			for _, h := range []*lastGoodStore{h, storeAfterRestart(t, before)} {
				set := loadManifest(h, "/m", deployment("web", 1, "a:2")+versions[1])
				require.Contains(t, summary(set), "!Immutable(kept)")
				require.Equal(t, "a:1", apis.TemplateOf(set.Workloads[0]).Spec.Containers[0].Image)

				loadManifest(h, "/m", deployment("web", 1, "a:1"))
				require.NotContains(t, summary(loadManifest(h, "/m", deployment("web", 1, "a:2")+versions[1])), "Immutable", "after its deletion")
			}
		})
	}
}

func TestClaimWaitsForVolumeOfRejectedFile(t *testing.T) {
	h := newLastGoodStore(objects.FileSource, nil)
	loadManifest(h, "/m", pods("a=1"))
	set := loadManifest(h, "/m", pods("a=typo")+document("v1", "PersistentVolume", "disk", volumeSpec+"hostPath: {path: /srv}"))
	require.Empty(t, objects.OfType[*corev1.PersistentVolume](set.Objects))
	require.Len(t, checkpoint.StorageOf(set).Rejected, 1)
}

// git and rsync write one file after the other.
func TestObjectSurvivesMoveToLaterFile(t *testing.T) {
	for _, moved := range []string{"b=1", "b=typo"} {
		dir, now := t.TempDir(), time.Now()
		f, g, s := filepath.Join(dir, "f.yaml"), filepath.Join(dir, "g.yaml"), newScanner(dir, nil)
		write(t, f, pods("a=1 b=1"))
		require.Equal(t, "a=1 b=1", settle(t, s))

		write(t, f, pods("a=2"))
		s.recordChange(f)
		require.Eventually(t, func() bool { _, _ = s.scan(now); return s.files[f].edit != nil }, testTimeout, minScanInterval)
		require.Equal(t, "a=1 b=1", summary(s.lastGood.buildSet()))
		write(t, g, pods(moved))
		s.recordChange(g)
		require.Contains(t, settle(t, s), "a=2 b=1")
	}
}

func TestEditWithTheSameSizeAndTimeIsFound(t *testing.T) {
	dir, fixed := t.TempDir(), time.Unix(1e9, 0)
	path, s := filepath.Join(dir, "a.yaml"), newScanner(dir, nil)
	for _, want := range []string{"a=1", "a=2"} {
		require.NoError(t, os.WriteFile(path, []byte(pods(want)), 0o600))
		require.NoError(t, os.Chtimes(path, fixed, fixed))
		s.relist = true
		require.Equal(t, want, settle(t, s))
	}
}

func TestEveryLinkOnThePathIsWatched(t *testing.T) {
	for _, manifests := range []string{"current/manifests", "outer/manifests", "direct", "files"} {
		t.Run(manifests, func(t *testing.T) {
			root := t.TempDir()
			link := func(name, target string) {
				require.NoError(t, os.Symlink(target, filepath.Join(root, "new")))
				require.NoError(t, os.Rename(filepath.Join(root, "new"), filepath.Join(root, name)))
			}
			require.NoError(t, os.Mkdir(filepath.Join(root, "files"), 0o700))
			link("outer", "current")
			link("direct", "outer/manifests")
			link("files/a.yaml", "../outer/manifests/a.yaml")
			out := start(t, &File{Path: filepath.Join(root, manifests), ScanPeriod: time.Hour})
			for _, release := range []string{"1", "2", "3"} {
				dir := filepath.Join(root, release, "manifests")
				require.NoError(t, os.MkdirAll(dir, 0o700))
				write(t, filepath.Join(dir, "a.yaml"), pods("a="+release))
				link("current", release)
				waitForUpdate(t, out, "a="+release)
				time.Sleep(4 * mtimeGranularity) // for the scans that the switch causes
				write(t, filepath.Join(dir, "a.yaml"), pods("a=edit"+release))
				waitForUpdate(t, out, "a=edit"+release)
				time.Sleep(4 * mtimeGranularity)
			}
		})
	}
}

func TestOnlyHelmsPreambleIsAccepted(t *testing.T) {
	digest := "Digest: sha256:" + strings.Repeat("0f", 32) + "\n"
	preamble := "Pulled: registry.example/charts/shop:1.0.0\n" + digest
	for text, valid := range map[string]bool{
		preamble + pods("a=1"):                                   true,
		preamble + manifest("a", "1"):                            true, // helm show crds prints no marker
		strings.ReplaceAll(preamble, "\n", "\r\n") + pods("a=1"): true,
		preamble:                               false,
		digest + pods("a=1"):                   false,
		preamble + "Error: x\n" + pods("a=1"):  false,
		"Pulled: a\nDigest: b\n" + pods("a=1"): false,
		pods("a=1") + "---\n" + preamble:       false,
	} {
		m := Parse("chart", []byte(text))
		require.Equal(t, valid, len(m.Errors()) == 0, text)
	}
	require.Equal(t, 9, Parse("chart", []byte(preamble+pods("a=typo"))).Problems[0].Line)
}

func TestFileThatComesBackInvalidHasItsLastGoodVersion(t *testing.T) {
	for name, c := range map[string]struct {
		returns files
		absence time.Duration
		command bool
		want    string
	}{
		"typo":           {returns: files{"f": "a=2 b=typo"}, want: "a=1 b=1"},
		"garbage":        {returns: files{"f": "garbage"}, want: "a=1 b=1"},
		"renamed":        {returns: files{"g": "a=2 b=syntax"}, want: "a=1 b=1"},
		"unrelated":      {returns: files{"g": "c=1 d=typo garbage"}, want: "c=1"},
		"after an hour":  {returns: files{"f": "a=2 b=typo"}, absence: time.Hour, want: "a=2"},
		"nodelet delete": {returns: files{"f": "a=2 b=typo"}, command: true, want: "a=2"},
	} {
		h := newLastGoodStore(objects.FileSource, nil)
		deliver(h, files{"f": "a=1 b=1"}, 0)
		require.Empty(t, deliver(h, nil, 0).Pods)
		if h.now = h.now.Add(c.absence); c.command {
			h.confirmRemovals("f")
		}
		require.Equal(t, c.want, podsOf(deliver(h, c.returns, 0)), name)
	}
}

func TestInvalidWorkloadOfAnotherKindRejectsItsFile(t *testing.T) {
	h := newLastGoodStore(objects.FileSource, nil)
	loadManifest(h, "/m", deployment("db", 1, "a:1"))
	require.Len(t, loadManifest(h, "/m", statefulSet("db", "replicsa: 1, ")).Workloads, 1)
}

func TestStalledWriterRemovesNothing(t *testing.T) {
	dir := t.TempDir()
	path, s, now := filepath.Join(dir, "a.yaml"), newScanner(dir, nil), time.Now()
	write(t, path, pods("a=1 b=1"))
	require.Equal(t, "a=1 b=1", settle(t, s))
	file, err := os.Create(path)
	require.NoError(t, err)
	_, err = file.WriteString(pods("a=2"))
	require.NoError(t, err)
	scanUntil := func(want string) {
		require.Eventually(t, func() bool {
			now, s.relist = now.Add(writerTimeout), true
			_, _ = s.scan(now)
			return summary(s.lastGood.buildSet()) == want
		}, testTimeout, minScanInterval)
	}
	scanUntil("a=1 b=1 !Unreadable(kept)")
	require.NoError(t, file.Close())
	scanUntil("a=2")
}

func TestLinkToMissingDirectoryStopsNothing(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(root, "1", "manifests"), 0o700))
	require.NoError(t, os.Symlink("1", filepath.Join(root, "current")))
	write(t, filepath.Join(root, "1", "manifests", "a.yaml"), pods("a=1"))
	out := start(t, &File{Path: filepath.Join(root, "current", "manifests")})
	waitForUpdate(t, out, "a=1")
	require.NoError(t, os.Symlink("2", filepath.Join(root, "next")))
	require.NoError(t, os.Rename(filepath.Join(root, "next"), filepath.Join(root, "current")))
	waitForUpdate(t, out, "a=1 !Unreadable(kept)")
}
