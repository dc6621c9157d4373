package source

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestFileThatComesBackInvalidHasItsLastGoodVersion(t *testing.T) {
	for name, c := range map[string]struct {
		returns files
		absence time.Duration
		command bool
		want    string
	}{
		"typo":                       {returns: files{"f": "a=2 b=typo"}, want: "a=1 b=1"},
		"garbage":                    {returns: files{"f": "garbage"}, want: "a=1 b=1"},
		"renamed":                    {returns: files{"g": "a=2 b=syntax"}, want: "a=1 b=1"},
		"new object":                 {returns: files{"f": "a=2 b=2 c=typo"}, want: "a=1 b=1"},
		"renamed, with a new object": {returns: files{"g": "a=2 b=2 c=typo"}, want: "a=1 b=1"},
		"unrelated":                  {returns: files{"g": "c=1 d=typo garbage"}},
		"after an hour":              {returns: files{"f": "a=2 b=typo"}, absence: time.Hour},
		"nodelet delete":             {returns: files{"f": "a=2 b=typo"}, command: true},
	} {
		h := newLastGoodStore(objects.FileSource, nil)
		deliver(h, files{"f": "a=1 b=1"}, 0)
		require.Empty(t, deliver(h, nil, 0).Pods)
		h.now = h.now.Add(c.absence)
		if c.command {
			h.confirmRemovals("f")
		}
		require.Equal(t, c.want, podsOf(deliver(h, c.returns, 0)), name)
	}
}

func TestValidSecretOfARejectedFileReturnsAlone(t *testing.T) {
	const shared = "---\n{apiVersion: v1, kind: Secret, metadata: {name: key}}\n---\n{apiVersion: v1, kind: ServiceAccount, metadata: {name: shop}}\n"
	h := newLastGoodStore(objects.FileSource, nil)
	loadManifest(h, "f", pods("a=1")+shared)
	deliver(h, nil, 0)
	set := loadManifest(h, "g", pods("b=typo")+shared)
	require.Empty(t, set.Pods)
	require.Equal(t, []string{"key"}, names(set.Objects))
}
