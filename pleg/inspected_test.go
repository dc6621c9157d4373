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
			withPLEG(t, func(*testRuntime, *pleg.Options) {}, func(g fixture) {
				time.Sleep(10 * time.Minute)
				g.set("a", "sandbox=running", "web=running")
				g.events <- pleg.ContainerEvent{UID: "a", ID: "web"}
				time.Sleep(time.Millisecond)
				status := podStatus("sandbox=running", c.container)
				status.TakenAt = time.Now().Add(-c.age)
				g.Inspected("a", status)
				time.Sleep(2 * time.Minute)
				require.Equal(g, c.inspections, g.inspectCount("a"))
			})
		})
	}
}
