package source

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestCopiesOfANamespaceAreMerged(t *testing.T) {
	text := func(labels string) []byte {
		return []byte("---\n{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {" + labels + "}}}\n")
	}
	lastGood := newLastGoodStore(objects.FileSource, map[string][]objects.Object{"b": Parse("b", text("mesh: joined, team: blue")).Objects})
	lastGood.replace("a", parse(objects.FileSource, "a", append(text("team: red"), text("tier: web")...)))
	lastGood.replace("b", parse(objects.FileSource, "b", text("mesh: not valid")))
	set := lastGood.buildSet()
	labels, _ := objects.NamespaceLabels(set.Objects)
	require.Equal(t, map[string]string{"mesh": "joined", "team": "red", "tier": "web"}, labels["shop"])
	require.Len(t, set.Problems, 2)
	require.True(t, set.Problems[0].Warning())
	require.Contains(t, set.Problems[0].Message, `metadata.labels[team] is "red" in a and "blue" in b`)
	require.True(t, set.Problems[1].KeptLastGood)
}
