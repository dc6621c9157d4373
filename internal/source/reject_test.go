package source

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source/checkpoint"
)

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

func TestInvalidWorkloadOfAnotherKindRejectsItsFile(t *testing.T) {
	h := newLastGoodStore(objects.FileSource, nil)
	loadManifest(h, "/m", deployment("db", 1, "a:1"))
	require.Len(t, loadManifest(h, "/m", statefulSet("db", "replicsa: 1, ")).Workloads, 1)
}

func TestClaimWaitsForVolumeOfRejectedFile(t *testing.T) {
	h := newLastGoodStore(objects.FileSource, nil)
	loadManifest(h, "/m", pods("a=1"))
	set := loadManifest(h, "/m", pods("a=typo")+document("v1", "PersistentVolume", "disk", volumeSpec+"hostPath: {path: /srv}"))
	require.Empty(t, objects.OfType[*corev1.PersistentVolume](set.Objects))
	require.Len(t, checkpoint.StorageOf(set).Rejected, 1)
}

func TestRejectionNamesTheObjectsThatStay(t *testing.T) {
	const stays, including = "; the last good version stays in force", " for the whole manifest, including "
	for others, want := range map[string]string{
		"":                        stays,
		"b=1":                     stays + including + "Pod default/b",
		"b=1 c=1 d=1 e=1 f=1 g=1": stays + including + "Pod default/b, Pod default/c, Pod default/d, Pod default/e, Pod default/f, and 1 more",
	} {
		h := newLastGoodStore(objects.FileSource, nil)
		deliver(h, files{"f": "a=1 " + others}, 0)
		problem := deliver(h, files{"f": "a=typo " + others}, 0).Problems[0]
		require.True(t, problem.KeptLastGood)
		require.True(t, strings.HasSuffix(problem.Message, want), problem.Message)
	}
}

func TestProblemsSayWhetherTheyHoldTheWholeOrigin(t *testing.T) {
	for name, c := range map[string]struct {
		before, after files
		held          []string
		heirs         map[string]string
	}{
		"edit":          {files{"f": "a=1 b=1", "g": "c=1"}, files{"f": "a=2 b=typo", "g": "c=2"}, []string{"f"}, nil},
		"new object":    {files{"f": "a=1"}, files{"f": "a=2 b=typo"}, []string{"f"}, nil},
		"syntax":        {files{"f": "a=1"}, files{"f": "a=2 garbage"}, []string{"f"}, nil},
		"rename":        {files{"f": "a=1 b=1"}, files{"g": "a=2 b=typo"}, []string{"g"}, map[string]string{"a": "g", "b": "g"}},
		"split off":     {files{"f": "a=1 b=1"}, files{"f": "a=2", "g": "b=1 c=typo"}, []string{"g"}, map[string]string{"b": "g"}},
		"first install": {files{}, files{"f": "a=1 b=typo"}, nil, nil},
		"never valid":   {files{"f": "a=1 b=typo"}, files{"f": "a=2 b=typo"}, nil, nil},
		"duplicate":     {files{"f": "a=1", "g": "b=1"}, files{"f": "a=1", "g": "a=2 b=2"}, nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			h := newLastGoodStore(objects.FileSource, nil)
			deliver(h, c.before, 0)
			set := deliver(h, c.after, 0)
			require.NotEmpty(t, set.Problems)
			var held []string
			for _, p := range set.Problems {
				if p.HoldsOrigin {
					held = append(held, p.Origin)
				}
			}
			require.Equal(t, c.held, slices.Compact(held))
			require.Len(t, set.Heirs, len(c.heirs))
			for ref, heir := range set.Heirs {
				require.Equal(t, c.heirs[ref.Name], heir, ref)
			}
		})
	}
}
