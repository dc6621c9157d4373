package source

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

func TestInvalidContentMayBeAVersionOfAnObject(t *testing.T) {
	a := id{Kind: apis.KindPod, NamespacedName: pod.ParseKey("default/a")}
	for content, want := range map[string]struct{ inSameFile, inOtherFile bool }{
		"a=typo":     {true, true},
		"a=syntax":   {true, true},
		"a=2 b=typo": {false, false},
		"b=typo":     {true, false},
		"garbage":    {true, false},
	} {
		h := newLastGoodStore(objects.FileSource, nil)
		deliver(h, files{"f": "a=1"}, 0)
		invalid := h.findInvalid("f", new(parse(objects.FileSource, "f", []byte(pods(content)))))
		require.Equal(t, want.inSameFile, invalid.mayBeVersionOf(a, true), content)
		require.Equal(t, want.inOtherFile, invalid.mayBeVersionOf(a, false), content)
	}
}
