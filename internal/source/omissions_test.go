package source

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestOnlyAnAcceptedInvalidObjectHoldsNothingBack(t *testing.T) {
	const restart = "restart"
	for name, c := range map[string]struct {
		steps []string // FILE:CONTENT, or restart
		want  string
	}{
		"after a restart":          {[]string{"f:a=1 b=typo", restart, "f:a=1 b=typo", "f:a=2 b=typo"}, "a=2"},
		"edited during a restart":  {[]string{"f:a=1 b=typo", restart, "f:a=2 b=typo"}, "a=2"},
		"added during a restart":   {[]string{"f:a=1", restart, "f:a=2 b=typo"}, "a=1"},
		"after a rejected edit":    {[]string{"f:a=1 b=typo", "f:a=typo b=typo", "f:a=2 b=typo"}, "a=2"},
		"after a rename":           {[]string{"f:a=1 b=typo", "g:a=1 b=typo", "g:a=2 b=typo"}, "a=2"},
		"added alone":              {[]string{"f:a=1", "f:a=1 b=typo", "f:a=2 b=typo"}, "a=1"},
		"added after a restart":    {[]string{"f:a=1", restart, "f:a=1", "f:a=1 b=typo", "f:a=2 b=typo"}, "a=1"},
		"added after a correction": {[]string{"f:a=1 b=typo", "f:a=1", "f:a=2 b=typo"}, "a=1"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newLastGoodStore(objects.FileSource, nil)
			var set objects.Set
			for _, step := range c.steps {
				if file, content, isFile := strings.Cut(step, ":"); isFile {
					set = deliver(h, files{file: content}, 0)
				} else {
					h = restarted(set)
				}
			}
			require.Equal(t, c.want, podsOf(set))
		})
	}
}
