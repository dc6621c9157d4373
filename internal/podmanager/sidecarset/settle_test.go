package sidecarset_test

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
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// of makes a set of one source, whose containers are words, for pods with the label app.
// The version is the image of the first container.
func of(t *testing.T, source, name, app, containers, version string, canaryOf ...string) *kruise.SidecarSet {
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

// versions writes sets as name=image.
func versions(sets []*kruise.SidecarSet) string {
	var out []string
	for _, s := range sets {
		out = append(out, s.Name+"="+s.Spec.Containers[0].Image)
	}
	return strings.Join(out, " ")
}

// refusals writes what is refused as name:Reason, and how often a version is kept.
func refusals(list []sidecarset.Refusal) string {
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

// TestSettle: 1.4, 1.5 and 1.7 between what is in force and what is wanted.
func TestSettle(t *testing.T) {
	type sets = []*kruise.SidecarSet
	for name, c := range map[string]struct {
		inForce, wanted sets
		now, refused    string
	}{
		"all new":                      {nil, sets{of(t, "f", "b", "web", "y", "1"), of(t, "f", "a", "web", "x", "1")}, "a=1 b=1", ""},
		"a new version":                {sets{of(t, "f", "a", "web", "x", "1")}, sets{of(t, "f", "a", "web", "x", "2")}, "a=2", ""},
		"gone":                         {sets{of(t, "f", "a", "web", "x", "1")}, nil, "", ""},
		"containers can be added":      {sets{of(t, "f", "a", "web", "x", "1")}, sets{of(t, "f", "a", "web", "x y", "2")}, "a=2", ""},
		"the first by name":            {nil, sets{of(t, "f", "b", "web", "x", "1"), of(t, "f", "a", "web", "x", "1")}, "a=1", "b:Conflict"},
		"what is in force stays":       {sets{of(t, "f", "b", "web", "x", "1")}, sets{of(t, "f", "b", "web", "x", "2"), of(t, "f", "a", "web", "x", "1")}, "b=2", "a:Conflict"},
		"until the conflict is gone":   {sets{of(t, "f", "b", "web", "x", "1")}, sets{of(t, "f", "b", "db", "x", "2"), of(t, "f", "a", "web", "x", "1")}, "a=1 b=2", ""},
		"an edit into a conflict":      {sets{of(t, "f", "a", "db", "x", "1"), of(t, "f", "b", "web", "x", "1")}, sets{of(t, "f", "a", "web", "x", "2"), of(t, "f", "b", "web", "x", "2")}, "a=1 b=2", "a:Conflict(kept)"},
		"one makes way for the other":  {sets{of(t, "f", "a", "db", "x", "1"), of(t, "f", "b", "web", "x", "1")}, sets{of(t, "f", "a", "web", "x", "2"), of(t, "f", "b", "cache", "x", "2")}, "a=2 b=2", ""},
		"two change places":            {sets{of(t, "f", "a", "db", "x", "1"), of(t, "f", "b", "web", "x", "1")}, sets{of(t, "f", "a", "web", "x", "2"), of(t, "f", "b", "db", "x", "2")}, "a=2 b=2", ""},
		"way is made beside a refusal": {sets{of(t, "f", "a", "db", "x", "1"), of(t, "f", "b", "web", "x", "1")}, sets{of(t, "f", "a", "web", "x", "2"), of(t, "f", "b", "cache", "x", "2"), of(t, "f", "c", "cache", "x", "1")}, "a=2 b=2", "c:Conflict"},
		"edits go before what is new":  {sets{of(t, "f", "b", "db", "x", "1")}, sets{of(t, "f", "b", "web", "x", "2"), of(t, "f", "a", "web", "x", "1")}, "b=2", "a:Conflict"},
		"the first source by name":     {nil, sets{of(t, "http", "a", "web", "x", "2"), of(t, "file", "a", "web", "x", "1")}, "a=1", "a:Duplicate"},
		"the source in force":          {sets{of(t, "http", "a", "web", "x", "1")}, sets{of(t, "file", "a", "web", "x", "2"), of(t, "http", "a", "web", "x", "3")}, "a=3", "a:Duplicate"},
		"from one source to another":   {sets{of(t, "http", "a", "web", "x", "1")}, sets{of(t, "file", "a", "web", "x", "2")}, "a=2", ""},
		"a canary beside its base":     {sets{of(t, "f", "z", "web", "x", "1")}, sets{of(t, "f", "z", "web", "x", "2"), of(t, "f", "a", "web", "x", "3", "z")}, "a=3 z=2", ""},
		"both at once":                 {sets{of(t, "f", "q", "web", "y", "1")}, sets{of(t, "f", "a", "web", "x", "3", "z"), of(t, "f", "q", "web", "y w", "1"), of(t, "f", "z", "web", "x", "2")}, "a=3 q=1 z=2", ""},
		"both at once, beside others":  {sets{of(t, "f", "q", "web", "y", "1")}, sets{of(t, "f", "a", "web", "x", "3", "z"), of(t, "f", "q", "web", "y", "1"), of(t, "f", "r", "web", "y", "1"), of(t, "f", "z", "web", "x", "2")}, "a=3 q=1 z=2", "r:Conflict"},
		"a canary without a base":      {nil, sets{of(t, "f", "a", "web", "x", "3", "z")}, "", "a:Conflict"},
		"a canary of a canary":         {sets{of(t, "f", "z", "web", "x", "1")}, sets{of(t, "f", "z", "web", "x", "1"), of(t, "f", "a", "web", "x", "3", "z"), of(t, "f", "b", "web", "x", "4", "a")}, "a=3 z=1", "b:Conflict"},
		"a base becomes a canary":      {sets{of(t, "f", "a", "web", "x", "3", "z"), of(t, "f", "y", "web", "q", "1"), of(t, "f", "z", "web", "x", "1")}, sets{of(t, "f", "a", "web", "x", "3", "z"), of(t, "f", "y", "web", "q", "1"), of(t, "f", "z", "web", "x", "2", "y")}, "a=3 y=1 z=1", "z:Conflict(kept)"},
		"the base is gone":             {sets{of(t, "f", "a", "web", "x", "3", "z"), of(t, "f", "z", "web", "x", "1")}, sets{of(t, "f", "a", "web", "x", "4", "z")}, "a=4", ""},
		"another base":                 {sets{of(t, "f", "a", "web", "x", "3", "z"), of(t, "f", "z", "web", "x", "1")}, sets{of(t, "f", "a", "web", "x", "4", "y"), of(t, "f", "z", "web", "x", "1")}, "a=3 z=1", "a:Edit(kept)"},
	} {
		t.Run(name, func(t *testing.T) {
			now, refused := sidecarset.Settle(c.inForce, c.wanted, nil)
			require.Equal(t, c.now, versions(now))
			require.Equal(t, c.refused, refusals(refused))
			for _, r := range refused {
				require.NotEmpty(t, r.Errors)
			}
			again, same := sidecarset.Settle(now, c.wanted, nil)
			require.Equal(t, now, again, "nothing changes by settling again")
			require.Equal(t, refusals(refused), refusals(same))
		})
	}
	_, refused := sidecarset.Settle(nil, []*kruise.SidecarSet{of(t, "http", "a", "web", "x", "2"), of(t, "file", "a", "web", "x", "1")}, nil)
	require.Equal(t, "metadata.name: Forbidden: /file/a already holds one of this name", said(refused[0].Errors))
	require.Equal(t, "/http/a", refused[0].Set.Annotations[pod.OriginAnnotation])
}

// TestSettleWhitelist: 1.6. What a set may not give to pods keeps a version out, but not
// one that is in force when the whitelist comes.
func TestSettleWhitelist(t *testing.T) {
	type sets = []*kruise.SidecarSet
	giving := func(key, version string) *kruise.SidecarSet {
		s := of(t, "f", "a", "web", "x", version)
		s.Spec.PatchPodMetadata = []kruise.MetadataPatch{{PatchPolicy: kruise.PatchRetain, Annotations: map[string]string{key: "1"}}}
		return s
	}
	list := &corev1.ConfigMap{Data: map[string]string{"SidecarSet_PatchPodMetadata_WhiteList": `{"rules": [{"allowedAnnotationKeyExprs": ["^good"]}]}`}}
	for name, c := range map[string]struct {
		inForce, wanted sets
		now, refused    string
	}{
		"allowed":                 {nil, sets{giving("good", "1")}, "a=1", ""},
		"not allowed":             {nil, sets{giving("bad", "1"), of(t, "f", "b", "web", "x", "1")}, "b=1", "a:Patch"},
		"an edit":                 {sets{giving("good", "1")}, sets{giving("bad", "2")}, "a=1", "a:Patch(kept)"},
		"before there was a list": {sets{giving("bad", "1")}, sets{giving("bad", "2")}, "a=2", ""},
	} {
		t.Run(name, func(t *testing.T) {
			now, refused := sidecarset.Settle(c.inForce, c.wanted, list)
			require.Equal(t, c.now, versions(now))
			require.Equal(t, c.refused, refusals(refused))
		})
	}
}

// TestSettleAlways: whatever comes when, no two sets in force conflict, each is as it is
// wanted or as it was, and what is neither in force nor refused is not wanted.
func TestSettleAlways(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		word := func(label, of string) string { return rapid.SampledFrom(strings.Fields(of)).Draw(rt, label) }
		var inForce []*kruise.SidecarSet
		for step := range rapid.IntRange(1, 6).Draw(rt, "steps") {
			var wanted []*kruise.SidecarSet
			for _, name := range []string{"a", "b", "c", "d"} {
				for range rapid.IntRange(0, 2).Draw(rt, "of "+name) {
					var base []string
					if rapid.IntRange(0, 3).Draw(rt, "canary") == 0 {
						base = []string{word("base", strings.ReplaceAll("a b c d", name, "e"))}
					}
					wanted = append(wanted, of(t, word("source", "file http"), name, word("app", "web db"), word("containers", "x y z"), strconv.Itoa(step), base...))
				}
			}
			now, refused := sidecarset.Settle(inForce, wanted, nil)
			was, is := map[string]*kruise.SidecarSet{}, map[string]*kruise.SidecarSet{}
			for _, s := range inForce {
				was[s.Name] = s
			}
			for _, s := range now {
				is[s.Name] = s
				for _, o := range now {
					require.Empty(rt, sidecarset.Conflicts(s, o))
				}
				if !slices.Contains(wanted, s) {
					require.Same(rt, was[s.Name], s)
				} else if was[s.Name] != nil {
					require.Empty(rt, sidecarset.ValidateEdit(was[s.Name], s))
				}
			}
			for _, r := range refused {
				require.NotSame(rt, is[r.Set.Name], r.Set)
				require.Equal(rt, r.Kept && r.Reason != sidecarset.RefusedDuplicate, is[r.Set.Name] != nil && is[r.Set.Name] == was[r.Set.Name] && r.Reason != sidecarset.RefusedDuplicate)
			}
			for _, s := range wanted {
				if is[s.Name] != s {
					require.True(rt, slices.ContainsFunc(refused, func(r sidecarset.Refusal) bool { return r.Set == s }), s.Name)
				}
			}
			inForce = now
		}
	})
}
