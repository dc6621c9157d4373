package injection_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// sourceSet returns a set from a source that selects pods by the label app. containers is a space-separated list of
// names, and version the first image.
func sourceSet(t *testing.T, source, name, app, containers, version string, canaryOf ...string) *kruise.SidecarSet {
	t.Helper()
	var list []string
	for c := range strings.FieldsSeq(containers) {
		list = append(list, fmt.Sprintf("{name: %q, image: %q}", c, version))
	}
	spec := fmt.Sprintf("selector: {matchLabels: {app: %s}}\ncontainers: [%s]\n", app, strings.Join(list, ", "))
	if len(canaryOf) > 0 {
		spec += "updateStrategy: {type: NotUpdate}\n"
	}
	s := defaulted(t, name, spec)
	s.Annotations = map[string]string{pod.SourceAnnotation: source, pod.OriginAnnotation: "/" + source + "/" + name}
	for _, base := range canaryOf {
		s.Annotations[kruise.CanaryAnnotation], s.Annotations[kruise.BaseAnnotation] = "true", base
	}
	return s
}

// versions formats sets as name=image.
func versions(sets []*kruise.SidecarSet) string {
	var out []string
	for _, s := range sets {
		out = append(out, s.Name+"="+s.Spec.Containers[0].Image)
	}
	return strings.Join(out, " ")
}

// formatRejections formats rejected sets as name:Reason, with "(kept)" if the previous version remains active.
func formatRejections(list []injection.Rejection) string {
	var out []string
	for _, r := range list {
		kept := ""
		if r.Kept {
			kept = "(kept)"
		}
		out = append(out, r.Set.Name+":"+r.Reason+kept)
	}
	return strings.Join(out, " ")
}

// TestResolve covers conflicts, duplicates and canaries among active and desired sets.
func TestResolve(t *testing.T) {
	type sets = []*kruise.SidecarSet
	for name, c := range map[string]struct {
		active, desired   sets
		accepted, refused string
	}{
		"all new":                                      {nil, sets{sourceSet(t, "f", "b", "web", "y", "1"), sourceSet(t, "f", "a", "web", "x", "1")}, "a=1 b=1", ""},
		"a new version":                                {sets{sourceSet(t, "f", "a", "web", "x", "1")}, sets{sourceSet(t, "f", "a", "web", "x", "2")}, "a=2", ""},
		"deleted set":                                  {sets{sourceSet(t, "f", "a", "web", "x", "1")}, nil, "", ""},
		"containers can be added":                      {sets{sourceSet(t, "f", "a", "web", "x", "1")}, sets{sourceSet(t, "f", "a", "web", "x y", "2")}, "a=2", ""},
		"the first set by name wins":                   {nil, sets{sourceSet(t, "f", "b", "web", "x", "1"), sourceSet(t, "f", "a", "web", "x", "1")}, "a=1", "b:Conflict"},
		"the active set wins":                          {sets{sourceSet(t, "f", "b", "web", "x", "1")}, sets{sourceSet(t, "f", "b", "web", "x", "2"), sourceSet(t, "f", "a", "web", "x", "1")}, "b=2", "a:Conflict"},
		"conflict resolved by an edit":                 {sets{sourceSet(t, "f", "b", "web", "x", "1")}, sets{sourceSet(t, "f", "b", "db", "x", "2"), sourceSet(t, "f", "a", "web", "x", "1")}, "a=1 b=2", ""},
		"an edit causes a conflict":                    {sets{sourceSet(t, "f", "a", "db", "x", "1"), sourceSet(t, "f", "b", "web", "x", "1")}, sets{sourceSet(t, "f", "a", "web", "x", "2"), sourceSet(t, "f", "b", "web", "x", "2")}, "a=1 b=2", "a:Conflict(kept)"},
		"one edit resolves the conflict of another":    {sets{sourceSet(t, "f", "a", "db", "x", "1"), sourceSet(t, "f", "b", "web", "x", "1")}, sets{sourceSet(t, "f", "a", "web", "x", "2"), sourceSet(t, "f", "b", "cache", "x", "2")}, "a=2 b=2", ""},
		"two sets swap selectors":                      {sets{sourceSet(t, "f", "a", "db", "x", "1"), sourceSet(t, "f", "b", "web", "x", "1")}, sets{sourceSet(t, "f", "a", "web", "x", "2"), sourceSet(t, "f", "b", "db", "x", "2")}, "a=2 b=2", ""},
		"two edits are accepted, a new set rejected":   {sets{sourceSet(t, "f", "a", "db", "x", "1"), sourceSet(t, "f", "b", "web", "x", "1")}, sets{sourceSet(t, "f", "a", "web", "x", "2"), sourceSet(t, "f", "b", "cache", "x", "2"), sourceSet(t, "f", "c", "cache", "x", "1")}, "a=2 b=2", "c:Conflict"},
		"edits take precedence over new sets":          {sets{sourceSet(t, "f", "b", "db", "x", "1")}, sets{sourceSet(t, "f", "b", "web", "x", "2"), sourceSet(t, "f", "a", "web", "x", "1")}, "b=2", "a:Conflict"},
		"the first source by name wins":                {nil, sets{sourceSet(t, "http", "a", "web", "x", "2"), sourceSet(t, "file", "a", "web", "x", "1")}, "a=1", "a:Duplicate"},
		"the source of the active set wins":            {sets{sourceSet(t, "http", "a", "web", "x", "1")}, sets{sourceSet(t, "file", "a", "web", "x", "2"), sourceSet(t, "http", "a", "web", "x", "3")}, "a=3", "a:Duplicate"},
		"a set moves to another source":                {sets{sourceSet(t, "http", "a", "web", "x", "1")}, sets{sourceSet(t, "file", "a", "web", "x", "2")}, "a=2", ""},
		"a canary beside its base":                     {sets{sourceSet(t, "f", "z", "web", "x", "1")}, sets{sourceSet(t, "f", "z", "web", "x", "2"), sourceSet(t, "f", "a", "web", "x", "3", "z")}, "a=3 z=2", ""},
		"canary and base added together":               {sets{sourceSet(t, "f", "q", "web", "y", "1")}, sets{sourceSet(t, "f", "a", "web", "x", "3", "z"), sourceSet(t, "f", "q", "web", "y w", "1"), sourceSet(t, "f", "z", "web", "x", "2")}, "a=3 q=1 z=2", ""},
		"canary and base added with a conflicting set": {sets{sourceSet(t, "f", "q", "web", "y", "1")}, sets{sourceSet(t, "f", "a", "web", "x", "3", "z"), sourceSet(t, "f", "q", "web", "y", "1"), sourceSet(t, "f", "r", "web", "y", "1"), sourceSet(t, "f", "z", "web", "x", "2")}, "a=3 q=1 z=2", "r:Conflict"},
		"a canary without a base":                      {nil, sets{sourceSet(t, "f", "a", "web", "x", "3", "z")}, "", "a:Conflict"},
		"a canary of a canary":                         {sets{sourceSet(t, "f", "z", "web", "x", "1")}, sets{sourceSet(t, "f", "z", "web", "x", "1"), sourceSet(t, "f", "a", "web", "x", "3", "z"), sourceSet(t, "f", "b", "web", "x", "4", "a")}, "a=3 z=1", "b:Conflict"},
		"a base becomes a canary":                      {sets{sourceSet(t, "f", "a", "web", "x", "3", "z"), sourceSet(t, "f", "y", "web", "q", "1"), sourceSet(t, "f", "z", "web", "x", "1")}, sets{sourceSet(t, "f", "a", "web", "x", "3", "z"), sourceSet(t, "f", "y", "web", "q", "1"), sourceSet(t, "f", "z", "web", "x", "2", "y")}, "a=3 y=1 z=1", "z:Conflict(kept)"},
		"canary edited after its base is deleted":      {sets{sourceSet(t, "f", "a", "web", "x", "3", "z"), sourceSet(t, "f", "z", "web", "x", "1")}, sets{sourceSet(t, "f", "a", "web", "x", "4", "z")}, "a=4", ""},
		"changing a canary's base is rejected":         {sets{sourceSet(t, "f", "a", "web", "x", "3", "z"), sourceSet(t, "f", "z", "web", "x", "1")}, sets{sourceSet(t, "f", "a", "web", "x", "4", "y"), sourceSet(t, "f", "z", "web", "x", "1")}, "a=3 z=1", "a:Edit(kept)"},
	} {
		t.Run(name, func(t *testing.T) {
			accepted, refused := injection.Resolve(c.active, c.desired, nil, nil)
			require.Equal(t, c.accepted, versions(accepted))
			require.Equal(t, c.refused, formatRejections(refused))
			for _, r := range refused {
				require.NotEmpty(t, r.Errors)
			}
			again, same := injection.Resolve(accepted, c.desired, nil, nil)
			require.Equal(t, accepted, again, "a second call changes nothing")
			require.Equal(t, formatRejections(refused), formatRejections(same))
		})
	}
	_, refused := injection.Resolve(nil, []*kruise.SidecarSet{sourceSet(t, "http", "a", "web", "x", "2"), sourceSet(t, "file", "a", "web", "x", "1")}, nil, nil)
	require.Equal(t, "metadata.name: Forbidden: /file/a already defines a SidecarSet with this name", errorLines(refused[0].Errors))
	require.Equal(t, "/http/a", refused[0].Set.Annotations[pod.OriginAnnotation])
}

// A forbidden annotation rejects a new version, but not one that was active before the whitelist existed.
func TestResolveWhitelist(t *testing.T) {
	type sets = []*kruise.SidecarSet
	patching := func(key, version string) *kruise.SidecarSet {
		s := sourceSet(t, "f", "a", "web", "x", version)
		s.Spec.PatchPodMetadata = []kruise.MetadataPatch{{PatchPolicy: kruise.PatchRetain, Annotations: map[string]string{key: "1"}}}
		return s
	}
	list := &corev1.ConfigMap{Data: map[string]string{"SidecarSet_PatchPodMetadata_WhiteList": `{"rules": [{"allowedAnnotationKeyExprs": ["^good"]}]}`}}
	for name, c := range map[string]struct {
		active, desired   sets
		accepted, refused string
	}{
		"allowed":                          {nil, sets{patching("good", "1")}, "a=1", ""},
		"not allowed":                      {nil, sets{patching("bad", "1"), sourceSet(t, "f", "b", "web", "x", "1")}, "b=1", "a:Patch"},
		"edit adds a forbidden annotation": {sets{patching("good", "1")}, sets{patching("bad", "2")}, "a=1", "a:Patch(kept)"},
		"set predates the whitelist":       {sets{patching("bad", "1")}, sets{patching("bad", "2")}, "a=2", ""},
	} {
		t.Run(name, func(t *testing.T) {
			accepted, refused := injection.Resolve(c.active, c.desired, list, nil)
			require.Equal(t, c.accepted, versions(accepted))
			require.Equal(t, c.refused, formatRejections(refused))
		})
	}
}

// After any sequence of changes, active sets do not conflict, each is at its desired or previous version, and every
// desired set is active or rejected.
func TestResolveProperties(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		word := func(label, of string) string { return rapid.SampledFrom(strings.Fields(of)).Draw(rt, label) }
		var active []*kruise.SidecarSet
		for step := range rapid.IntRange(1, 6).Draw(rt, "steps") {
			var desired []*kruise.SidecarSet
			for _, name := range []string{"a", "b", "c", "d"} {
				for range rapid.IntRange(0, 2).Draw(rt, "of "+name) {
					var base []string
					if rapid.IntRange(0, 3).Draw(rt, "canary") == 0 {
						base = []string{word("base", strings.ReplaceAll("a b c d", name, "e"))}
					}
					desired = append(desired, sourceSet(t, word("source", "file http"), name, word("app", "web db"), word("containers", "x y z"), strconv.Itoa(step), base...))
				}
			}
			accepted, refused := injection.Resolve(active, desired, nil, nil)
			was, is := map[string]*kruise.SidecarSet{}, map[string]*kruise.SidecarSet{}
			for _, s := range active {
				was[s.Name] = s
			}
			for _, s := range accepted {
				is[s.Name] = s
				for _, o := range accepted {
					require.Empty(rt, injection.Conflicts(s, o))
				}
				if !slices.Contains(desired, s) {
					require.Same(rt, was[s.Name], s)
				} else if was[s.Name] != nil {
					require.Empty(rt, kruise.ValidateUpdate(was[s.Name], s))
				}
			}
			for _, r := range refused {
				require.NotSame(rt, is[r.Set.Name], r.Set)
				require.Equal(rt, r.Kept && r.Reason != injection.RejectedDuplicate, is[r.Set.Name] != nil && is[r.Set.Name] == was[r.Set.Name] && r.Reason != injection.RejectedDuplicate)
			}
			for _, s := range desired {
				if is[s.Name] != s {
					require.True(rt, slices.ContainsFunc(refused, func(r injection.Rejection) bool { return r.Set == s }), s.Name)
				}
			}
			active = accepted
		}
	})
}

// An earlier nodelet version activated sets whose pin names no revision. They must stay active, or their sidecars would be removed.
func TestActiveSetWithUnknownPinStaysActive(t *testing.T) {
	set := sourceSet(t, "file", "a", "web", "x", "1")
	set.Spec.InjectionStrategy.Revision = &kruise.InjectionRevision{CustomVersion: new("gone")}
	revisionsOf := func(s *kruise.SidecarSet) []injection.Version { return []injection.Version{{Set: s}} }
	accepted, refused := injection.Resolve([]*kruise.SidecarSet{set}, []*kruise.SidecarSet{set.DeepCopy()}, nil, revisionsOf)
	require.Equal(t, []*kruise.SidecarSet{set}, accepted)
	require.Len(t, refused, 1)
	require.Equal(t, injection.RejectedPin, refused[0].Reason)
	require.True(t, refused[0].Kept)
}
