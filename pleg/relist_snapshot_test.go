package pleg_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"
)

// Each relist publishes the status of every pod, except that a pod with a pending inspection has the zero status.
func TestRelistSnapshot(t *testing.T) {
	withPLEG(t, noStream, func(g fixture) {
		g.set("a", "sandbox=running", "web=running")
		g.set("b", "sandbox2=running")
		time.Sleep(2100 * time.Millisecond)
		g.take()
		g.set("b", "sandbox2=exited")
		time.Sleep(time.Second)
		synctest.Wait()
		snapshot := g.Changes().TakeListed() // the result of the latest relist
		require.Equal(g, podStatus("sandbox=running", "web=running").States(), snapshot.Pods["a"].States())
		require.False(g, snapshot.Pods["a"].TakenAt.Before(snapshot.TakenAt))
		require.Contains(g, snapshot.Pods, types.UID("b"))
		require.Zero(g, snapshot.Pods["b"])
		require.Nil(g, g.Changes().TakeListed())
		require.Equal(g, changes{"b": {"sandbox2=exited"}}, g.take())
		time.Sleep(time.Second)
		synctest.Wait()
		require.Equal(g, podStatus("sandbox2=exited").States(), g.Changes().TakeListed().Pods["b"].States())
	})
}
