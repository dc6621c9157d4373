package pleg_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/pleg"
)

func TestInspectedReplacesAnInspection(t *testing.T) {
	for name, c := range map[string]struct {
		container   string
		age         time.Duration
		inspections int
	}{
		"after the event":  {"web=running", 0, 0},
		"before the event": {"web=running", time.Second, 1},
		"still starting":   {"web=created", 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(*machine, *pleg.Options) {}, func(g generator) {
				time.Sleep(10 * time.Minute)
				g.set("a", "box+", "web=running")
				g.events <- pleg.ContainerEvent{UID: "a", ID: "web"}
				time.Sleep(time.Millisecond)
				status := observe("box+", c.container)
				status.TakenAt = time.Now().Add(-c.age)
				g.Inspected("a", status)
				time.Sleep(2 * time.Minute)
				require.Equal(g, c.inspections, g.inspected("a"))
			})
		})
	}
}
