package manifests

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func configMap(name string) string {
	return "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + name + "}\n"
}

func open(t *testing.T, path string) *Dir {
	t.Helper()
	d, err := Open(path)
	require.NoError(t, err)
	return d
}

func planApply(t *testing.T, path string, files map[string]string) *Plan {
	t.Helper()
	var inputs []*Manifest
	for _, name := range slices.Sorted(maps.Keys(files)) {
		m, err := Load(name, []byte(files[name]), "")
		require.NoError(t, err)
		inputs = append(inputs, m)
	}
	plan, err := open(t, path).Apply(inputs, ApplyOptions{})
	require.NoError(t, err)
	return plan
}

// installed returns the sorted names of the objects that the agent reads, with duplicates.
func installed(t *testing.T, path string) (names []string) {
	t.Helper()
	for _, f := range open(t, path).files {
		require.NoError(t, f.err())
		for _, o := range f.Objects {
			names = append(names, o.GetName())
		}
	}
	slices.Sort(names)
	return names
}

// TestKilledApplyLosesNothing moves objects between files at random and stops each apply after a random number of edits.
func TestKilledApplyLosesNothing(t *testing.T) {
	random, path := rand.New(rand.NewPCG(1, 2)), t.TempDir()
	names := []string{"a", "b", "c", "d", "e"}
	for round := range 40 {
		files := map[string]string{}
		for _, name := range names {
			files[fmt.Sprintf("%d/%d.yaml", random.IntN(2), random.IntN(2))] += configMap(name)
		}
		if round > 0 {
			killed := planApply(t, path, files)
			killed.edits = killed.edits[:random.IntN(len(killed.edits)+1)]
			require.NoError(t, killed.Commit(t.Context()))
			require.NoError(t, os.WriteFile(filepath.Join(path, ".0.yaml.new-123"), []byte("apiVer"), 0o600))
			require.Equal(t, names, slices.Compact(installed(t, path)))
		}
		require.NoError(t, planApply(t, path, files).Commit(t.Context()))
		require.Equal(t, names, installed(t, path))
		require.Len(t, open(t, path).existingPaths, len(files))
		require.Empty(t, planApply(t, path, files).edits)
	}
}

func TestCancelledCommitChangesNothing(t *testing.T) {
	path := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, planApply(t, path, map[string]string{"a.yaml": configMap("a")}).Commit(ctx), context.Canceled)
	require.Empty(t, open(t, path).existingPaths)
}

func TestAgentReadsEveryFileName(t *testing.T) {
	path, files := t.TempDir(), map[string]string{}
	for i, name := range []string{".yaml", ".a.yml", "/", "a.yaml.off", "README.md", "a~", "#a#", "a\nb", "shop.app.yaml", strings.Repeat("語", 84)} {
		files[name] = configMap(fmt.Sprint("c", i))
	}
	require.NoError(t, planApply(t, path, files).Commit(t.Context()))
	require.Len(t, installed(t, path), len(files))
	require.NoFileExists(t, filepath.Join(path, "shop"+".app.yaml"))
}

func TestVolumesAreWrittenFirst(t *testing.T) {
	plan := planApply(t, t.TempDir(), map[string]string{"a.yaml": configMap("a"), "z.yaml": `{apiVersion: v1, kind: PersistentVolume,
  metadata: {name: disk}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /srv}}}`})
	require.Len(t, plan.edits, 2)
	require.Equal(t, "z.yaml", filepath.Base(plan.edits[0].path))
}

func TestLockTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, notices := t.TempDir(), 0
		waiting := func() { notices++ }
		unlock, err := Lock(t.Context(), path, waiting)
		require.NoError(t, err)
		defer unlock()
		_, err = Lock(t.Context(), path, waiting)
		require.ErrorIs(t, err, ErrLocked)
		require.Equal(t, 1, notices)
	})
}

func TestApplyLimitsPodsOfAllFiles(t *testing.T) {
	path := t.TempDir()
	for i := range 6 {
		m, err := Load("a.yaml", fmt.Appendf(nil, `{apiVersion: apps/v1, kind: Deployment, metadata: {name: d%d}, spec: {replicas: 1000,
  selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: main, image: app}]}}}}`, i), "")
		require.NoError(t, err)
		plan, err := open(t, path).Apply([]*Manifest{m}, ApplyOptions{})
		if i == 5 {
			require.ErrorContains(t, err, "5000")
			break
		}
		require.NoError(t, err)
		require.NoError(t, plan.Commit(t.Context()))
	}
}

func TestInputIsComparedOnlyWithFilesThatNameItsObjects(t *testing.T) {
	path := t.TempDir()
	for name, text := range map[string]string{
		"a.yaml": configMap("two") + "data: invalid\n", "b.yaml": configMap("other"), "c.yaml": configMap("one") + configMap("three"),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(path, name), []byte(text), 0o600))
	}
	in, err := Load("in.yaml", []byte(configMap("one")+configMap("two")+configMap("three")+configMap("new")), "")
	require.NoError(t, err)
	var names []string
	for _, f := range open(t, path).filesWith(in.refs...) {
		names = append(names, filepath.Base(f.name))
	}
	require.Equal(t, []string{"a.yaml", "c.yaml"}, names)
}
