package pleg_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/pleg"
)

func TestChangeKeepsOnlyTheLatestStatus(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.set("a", "sandbox=running")
		g.settle()
		for _, step := range [][]string{{"web=created"}, {"web=running"}, {"web=exited", "db=running"}} {
			g.set("a", append(step, "sandbox=running")...)
			time.Sleep(2 * time.Minute)
		}
		list := g.Changes().Take()
		require.Len(g, list, 1)
		require.Equal(g, []string{"db=running", "sandbox=running", "web=exited"}, states(list[0].Observed))
	})
}

func TestLaterEventDoesNotDelayExit(t *testing.T) {
	withPLEG(t, func(m *testRuntime, _ *pleg.Options) { m.inspectDelay = 10 * time.Millisecond }, func(g fixture) {
		g.set("a", "sandbox=running", "web=running")
		g.settle()
		g.events <- pleg.ContainerEvent{UID: "a", ID: "web", Exited: true}
		time.Sleep(time.Millisecond)
		g.events <- pleg.ContainerEvent{UID: "a"}
		g.set("a", "sandbox=running", "web=exited")
		time.Sleep(50 * time.Millisecond)
		require.Equal(g, changes{"a": {"sandbox=running", "web=exited"}}, g.take())
	})
}

func TestTakeSortsByUID(t *testing.T) {
	withPLEG(t, noStream, func(g fixture) {
		for _, uid := range "dbfaec" {
			g.set(types.UID(uid), "sandbox=running")
			time.Sleep(2 * time.Second)
		}
		var order []types.UID
		for _, change := range g.Changes().Take() {
			order = append(order, change.UID)
		}
		require.Equal(g, []types.UID{"a", "b", "c", "d", "e", "f"}, order)
	})
}
