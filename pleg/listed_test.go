package pleg_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"
)

// Each relist publishes the status of every pod, except that a pod with a pending inspection has the zero status.
func TestListed(t *testing.T) {
	withPLEG(t, noStream, func(g fixture) {
		g.set("a", "sandbox=running", "web=running")
		g.set("b", "sandbox2=running")
		time.Sleep(2100 * time.Millisecond)
		g.take()
		g.set("b", "sandbox2=exited")
		time.Sleep(time.Second)
		synctest.Wait()
		listed := g.Changes().TakeListed()
		require.Equal(g, podStatus("sandbox=running", "web=running").States(), listed.Pods["a"].States())
		require.False(g, listed.Pods["a"].TakenAt.Before(listed.TakenAt))
		require.Contains(g, listed.Pods, types.UID("b"))
		require.Zero(g, listed.Pods["b"])
		require.Nil(g, g.Changes().TakeListed())
		require.Equal(g, changes{"b": {"sandbox2=exited"}}, g.take())
		time.Sleep(time.Second)
		synctest.Wait()
		require.Equal(g, podStatus("sandbox2=exited").States(), g.Changes().TakeListed().Pods["b"].States())
	})
}
