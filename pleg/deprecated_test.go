package pleg_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/pleg"
)

type lister struct{ *testRuntime }

func (l lister) List(ctx context.Context) (pleg.Listing, error) { return l.ListPods(ctx) }

func (l lister) Events(ctx context.Context, out chan<- pleg.Hint) error {
	return l.WatchEvents(ctx, func(e pleg.ContainerEvent) { out <- pleg.Hint{UID: e.UID, ID: e.ID, Ended: e.Exited} })
}

func TestDeprecatedLister(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newTestRuntime(t)
		g := fixture{t, pleg.New(lister{m}, pleg.Defaults()), m}
		g.set("a", "sandbox=running", "web=running")
		go g.Run(t.Context())
		g.settle()
		g.set("a", "sandbox=running", "web=exited")
		g.events <- pleg.ContainerEvent{ID: "web", Exited: true}
		require.Equal(t, changes{"a": {"sandbox=running", "web=exited"}}, g.take())
	})
}
