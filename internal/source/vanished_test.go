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
