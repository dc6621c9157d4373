package pleg_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/pleg"
)

// podStatus builds a pod status from descriptions such as "sandbox=running" and "web=exited". Names are also the IDs, and
// those that start with "sandbox" are sandboxes.
func podStatus(parts ...string) pod.Observation {
	o := pod.Observation{TakenAt: time.Now()}
	states := map[string]pod.State{
		"created": pod.StateCreated, "running": pod.StateRunning, "exited": pod.StateExited, "unknown": pod.StateUnknown,
	}
	for _, part := range parts {
		name, state, _ := strings.Cut(part, "=")
		if strings.HasPrefix(name, "sandbox") {
			o.Sandboxes = append(o.Sandboxes, pod.Sandbox{ID: name, Ready: state == "running"})
		} else {
			o.Containers = append(o.Containers, pod.Container{ID: name, Name: name, State: states[state]})
		}
	}
	return o
}

// states returns the sorted descriptions of a pod's sandboxes and containers, in the format of podStatus.
func states(o pod.Observation) []string {
	list := []string{}
	for id, state := range o.States() {
		list = append(list, fmt.Sprintf("%s=%s", id, state))
	}
	slices.Sort(list)
	return list
}

// Diff returns the changed pods, sorted by UID.
func TestDiff(t *testing.T) {
	old := pleg.Listing{"b": podStatus("b1=running"), "d": podStatus("d1=running"), "gone": podStatus("g=exited")}
	now := pleg.Listing{"c": podStatus("c1=running", "c0=exited"), "b": podStatus("b1=exited"), "d": podStatus("d1=running"), "a": podStatus("a1=running")}
	for range 20 {
		require.Equal(t, []types.UID{"a", "b", "c", "gone"}, pleg.Diff(old, now))
	}
	require.Empty(t, pleg.Diff(nil, nil))
	require.Empty(t, pleg.Diff(now, now))
	require.Empty(t, pleg.Diff(nil, pleg.Listing{"nothing": podStatus()}))
}
