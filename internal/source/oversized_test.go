package source

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestFileOverALimitKeepsItsPods(t *testing.T) {
	const pod = "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: c, image: i}]}}"
	big := "{apiVersion: v1, kind: ConfigMap, metadata: {name: big}, data: [" + strings.Repeat("0,", 200_000) + "]}"
	for name, c := range map[string]struct{ text, want string }{
		"object":    {pod + "\n---\n" + big, `/m: cannot decode ConfigMap "big" at line 3: the object is larger than 3 MiB`},
		"item":      {"kind: List\nitems:\n- " + big + "\n- " + pod, `/m: cannot decode ConfigMap "big" at line 3: the object is larger`},
		"documents": {pod + strings.Repeat("\n---\n# c", 20_000), "/m: cannot decode the file: it has more than 20000 documents"},
		// Version 0.6.0 accepted these files.
		"text of a custom resource": {
			pod + "\n---\n{apiVersion: example.com/v1, kind: Route, metadata: {name: r}, spec: " + strings.Repeat("x", 3<<20) + "}",
			"/m: cannot decode object 2 of the file at line 2: the object is larger than 3 MiB",
		},
		"lines": {
			"kind: List\nitems:\n- " + pod + strings.Repeat("\n", 500_000),
			"/m: cannot decode object 1 of the file at line 1: the document has more than 500000 lines and commas",
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newLastGoodStore(objects.FileSource, nil)
			before := loadManifest(h, "/m", pod)
			require.Len(t, before.Pods, 1)
			for _, store := range []*lastGoodStore{h, restarted(before)} {
				s := loadManifest(store, "/m", c.text)
				require.Equal(t, podsOf(before), podsOf(s))
				require.Contains(t, messages(s.Problems), c.want)
			}
			require.Contains(t, loadManifest(newLastGoodStore(objects.FileSource, nil), "/m", c.text).IncompleteOrigins, "/m",
				"without the state file, its pods would be removed as orphans")
			content := parse(objects.FileSource, "/m", []byte(c.text))
			require.True(t, content.incomplete || content.named().Has(id(objects.RefOf(before.Pods[0]))), "the pod may have moved here")
		})
	}
}

func TestDataFileOverALimitIsIgnored(t *testing.T) {
	for _, text := range []string{"route:\n" + strings.Repeat("- [1, 2]\n", 100_000), strings.Repeat("- [1, 2]\n", 400_000), strings.Repeat(`{"a": 1}`+"\n", 20_001)} {
		require.True(t, IsIgnorable("/m/data.yaml", []byte(text)))
	}
}
