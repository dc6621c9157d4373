package pleg_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestChangeAccumulatesEvents(t *testing.T) {
	inBubble(t, nil, func(g generator) {
		g.settle()
		for _, step := range [][]string{{"web=created"}, {"web=running"}, {"web=exited", "db=running"}, nil} {
			g.set("a", step...)
			time.Sleep(2 * time.Minute)
		}
		list := g.Changes().Take()
		require.Len(g, list, 1)
		var events []string
		for _, e := range list[0].Events {
			events = append(events, e.Name+" "+e.Kind.String())
		}
		require.Equal(g, []string{"web changed", "web started", "db started", "web died", "db died", "db removed", "web removed"}, events)
	})
}
