package source

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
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
		"first install":               {files{}, files{"f": "a=1 b=typo"}, 0, ""},
		"first install with syntax":   {files{}, files{"f": "a=1 b=syntax"}, 0, ""},
		"never valid":                 {files{"f": "a=1 b=typo"}, files{"f": "a=2 b=typo"}, 0, ""},
		"new file beside another":     {files{"f": "a=1"}, files{"f": "a=2", "g": "b=1 c=typo"}, 0, "a=2"},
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

// The renamed workload does not start, so the old one must not stop.
func TestRenameOfFileAndWorkloadWithAnotherErrorKeepsTheWorkload(t *testing.T) {
	h := newLastGoodStore(objects.FileSource, nil)
	loadManifest(h, "/old", deployment("old", 1, "a:1"))
	h.replace("/new", parse(objects.FileSource, "/new", []byte(deployment("new", 1, "a:1")+document("v1", "Service", "s", "prots: []"))))
	h.forget("/old")
	require.Equal(t, []string{"old"}, names(h.buildSet().Workloads))
}

func TestNothingOfAnInvalidNewManifestIsApplied(t *testing.T) {
	valid := deployment("web", 1, "a:1") + selecting("web", "a") + document("v1", "PersistentVolumeClaim", "data", claimSpec)
	for name, invalid := range map[string]string{
		"hook":   migration("pre-install", "a, workDir: /"),
		"Secret": "---\n{apiVersion: v1, kind: Secret, metadata: {name: login}, data: {password: not base64}}\n",
		"value":  document("v1", "Service", "s", "ports: [{port: 0}]"),
		"syntax": "---\n{{{\n",
	} {
		t.Run(name, func(t *testing.T) {
			h := newLastGoodStore(objects.FileSource, nil)
			set := loadManifest(h, "/m", valid+invalid)
			require.Empty(t, objects.Append(slices.Concat(set.Objects, set.UpgradeHooks), set.Workloads...))
			p := set.Problems[0]
			require.True(t, strings.HasSuffix(p.Message, "; nothing in this manifest is applied"), p.Message)
			require.False(t, p.KeptLastGood)

			// After the loss of the state file, the manifest only seems new, and its pods are running.
			require.Equal(t, []string{"/m"}, set.IncompleteOrigins)
			require.Equal(t, "/m", set.HeldBack[objects.Ref{Kind: "Deployment", NamespacedName: pod.ParseKey("default/web")}])

			set = loadManifest(h, "/m", valid)
			require.Len(t, objects.Append(set.Objects, set.Workloads...), 3)
			require.Empty(t, set.IncompleteOrigins)
			require.Empty(t, set.HeldBack)
		})
	}
}

// Up to nodelet 0.5.0, a new file was applied without its invalid objects.
func TestPartlyAppliedFileKeepsItsObjectsUntilItIsCorrected(t *testing.T) {
	h := restarted(deliver(newLastGoodStore(objects.FileSource, nil), files{"f": "a=1"}, 0))
	require.Equal(t, "a=1", podsOf(deliver(h, files{"f": "a=1 b=typo"}, 0)))
	require.Equal(t, "a=1", podsOf(deliver(h, files{"g": "a=2 b=typo"}, 0)))
	require.Equal(t, "a=2 b=1", podsOf(deliver(h, files{"g": "a=2 b=1"}, 0)))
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
		"first install": {files{}, files{"f": "a=1 b=typo"}, []string{"f"}, nil},
		"never valid":   {files{"f": "a=1 b=typo"}, files{"f": "a=2 b=typo"}, []string{"f"}, nil},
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
