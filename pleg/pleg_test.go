package pleg_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/pleg"
)

type changes = map[types.UID][]string

func noStream(m *testRuntime, _ *pleg.Options) { m.noStream = true }

// The first relist inspects and reports every existing pod.
func TestFirstRelist(t *testing.T) {
	withPLEG(t, func(m *testRuntime, _ *pleg.Options) {
		m.set("a", "sandbox=running", "web=running")
		m.set("b", "sandbox2=exited")
	}, func(g fixture) {
		require.Equal(g, changes{"a": {"sandbox=running", "web=running"}, "b": {"sandbox2=exited"}}, g.take())
		require.Equal(g, 1, g.inspectCount("a"))
		require.NoError(g, g.Check(time.Now()))
	})
}

// Without an event stream, relists run every second and never overlap. Unchanged pods are not inspected.
func TestRelistWithoutStream(t *testing.T) {
	withPLEG(t, noStream, func(g fixture) {
		g.set("a", "sandbox=running", "web=running")
		time.Sleep(1100 * time.Millisecond)
		require.Equal(g, changes{"a": {"sandbox=running", "web=running"}}, g.take())
		lists := g.listCount()
		time.Sleep(time.Minute)
		require.Equal(g, 60, g.listCount()-lists)
		require.Equal(g, 1, g.inspectCount("a"))
		require.Empty(g, g.take())
		require.False(g, g.Health().Stream)

		// The period counts from the end of the previous relist.
		g.locked(func() { g.listDelay = 3 * time.Second })
		time.Sleep(5 * time.Second)
		lists = g.listCount()
		time.Sleep(40 * time.Second)
		require.Equal(g, 10, g.listCount()-lists)
	})
}

// With an event stream, a slow relist still catches lost events (INV-22).
func TestRelistWithStream(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.settle()
		require.True(g, g.Health().Stream)
		time.Sleep(2 * time.Minute)
		lists := g.listCount()
		time.Sleep(10 * time.Minute)
		require.Equal(g, 10, g.listCount()-lists)
		g.set("lost", "sandbox=running")
		time.Sleep(time.Minute)
		require.Equal(g, changes{"lost": {"sandbox=running"}}, g.take())
	})
}

// An exit that was published before the subscription, but appears in CRI only after the first relist, is still detected
// quickly.
func TestExitBeforeSubscription(t *testing.T) {
	withPLEG(t, func(m *testRuntime, _ *pleg.Options) {
		m.set("a", "sandbox=running", "web=running")
	}, func(g fixture) {
		time.Sleep(900 * time.Millisecond) // past the relist that follows the subscription
		synctest.Wait()
		g.Changes().Take()
		g.set("a", "sandbox=running", "web=exited")
		time.Sleep(2 * time.Second)
		require.Equal(g, changes{"a": {"sandbox=running", "web=exited"}}, g.take())
		lists := g.listCount()
		time.Sleep(10 * time.Minute)
		require.InDelta(g, 15, g.listCount()-lists, 2)
	})
}

// Connecting or disconnecting the stream triggers a relist and adjusts the period.
func TestStreamUpAndDown(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.settle()
		time.Sleep(3 * time.Second)
		lists := g.listCount()
		g.set("a", "sandbox=running") // without an event
		g.locked(func() { g.noStream = true })
		g.breakStream <- struct{}{}
		synctest.Wait()
		require.Equal(g, lists+1, g.listCount())
		require.Equal(g, changes{"a": {"sandbox=running"}}, g.take())
		require.False(g, g.Health().Stream)
		time.Sleep(10500 * time.Millisecond)
		require.Equal(g, lists+11, g.listCount())

		g.locked(func() { g.noStream = false })
		time.Sleep(3 * time.Second)
		require.True(g, g.Health().Stream)
		time.Sleep(3 * time.Minute)
		lists = g.listCount()
		time.Sleep(50 * time.Second)
		require.InDelta(g, lists, g.listCount(), 1)
	})
}

// A stream that breaks immediately does not count as connected, and triggers no extra relists.
func TestShortStream(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		for range 20 {
			g.breakStream <- struct{}{} // blocks until the stream is reopened
			require.False(g, g.Health().Stream)
		}
		require.InDelta(g, 20, g.listCount(), 3)
	})
}

// Events for one pod are coalesced into one inspection.
func TestEventTriggersInspection(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.set("a", "sandbox=running")
		g.set("b", "sandbox2=running")
		time.Sleep(2 * time.Second)
		g.settle()
		lists, before := g.listCount(), g.inspectCount("a")
		g.set("a", "sandbox=running", "web=running")
		for range 10 {
			g.events <- pleg.ContainerEvent{UID: "a"}
		}
		synctest.Wait()
		require.Equal(g, before, g.inspectCount("a"), "the inspection is delayed to coalesce events")
		time.Sleep(time.Second)
		require.Equal(g, changes{"a": {"sandbox=running", "web=running"}}, g.take())
		require.Equal(g, before+1, g.inspectCount("a"))
		require.Equal(g, lists, g.listCount())

		// An event without a UID is matched by its ID.
		g.set("b", "sandbox2=exited")
		g.events <- pleg.ContainerEvent{ID: "sandbox2", Exited: true}
		require.Equal(g, changes{"b": {"sandbox2=exited"}}, g.take())

		// State comes from inspections, so an event without a change reports nothing.
		g.events <- pleg.ContainerEvent{UID: "b"}
		time.Sleep(time.Second)
		require.Empty(g, g.take())
	})
}

// Events with an unknown ID trigger rate-limited relists.
func TestEventWithUnknownID(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.settle()
		lists := g.listCount()
		g.set("new", "sandbox=running")
		for range 50 {
			g.events <- pleg.ContainerEvent{ID: "unknown", Exited: true}
			time.Sleep(20 * time.Millisecond)
		}
		require.Equal(g, changes{"new": {"sandbox=running"}}, g.take())
		require.LessOrEqual(g, g.listCount()-lists, 6)
	})
}

// After an exit event, the pod is polled until CRI shows the exit, which can lag behind the event.
func TestExitPolling(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.set("a", "sandbox=running", "web=running", "log=running")
		time.Sleep(2 * time.Second)
		g.events <- pleg.ContainerEvent{UID: "a"}
		g.settle()
		before := g.inspectCount("a")
		g.events <- pleg.ContainerEvent{UID: "a", ID: "web", Exited: true}
		synctest.Wait()
		require.Equal(g, before+1, g.inspectCount("a"), "an exit event triggers an immediate inspection")
		time.Sleep(30 * time.Millisecond)
		g.set("a", "sandbox=running", "web=exited", "log=running")
		time.Sleep(50 * time.Millisecond)
		require.Equal(g, changes{"a": {"log=running", "sandbox=running", "web=exited"}}, g.take())
		seen := g.inspectCount("a")
		time.Sleep(10 * time.Second)
		require.Equal(g, seen, g.inspectCount("a"), "polling stops once the exit is visible")

		// Polling continues through an unrelated change and a long lag.
		g.events <- pleg.ContainerEvent{UID: "a", ID: "log", Exited: true}
		time.Sleep(20 * time.Millisecond)
		g.set("a", "sandbox=running", "log=running")
		time.Sleep(20 * time.Second)
		require.Equal(g, changes{"a": {"log=running", "sandbox=running"}}, g.take())
		g.set("a", "sandbox=running", "log=exited")
		time.Sleep(1100 * time.Millisecond)
		require.Equal(g, changes{"a": {"log=exited", "sandbox=running"}}, g.take())
		require.Less(g, g.inspectCount("a")-seen, 40, "polling backs off to once a second")
	})
}

// Polling for an exit that never appears stops after a minute.
func TestSpuriousExit(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.set("a", "sandbox=running", "web=running")
		time.Sleep(2 * time.Second)
		g.settle()
		g.events <- pleg.ContainerEvent{UID: "a", ID: "web", Exited: true}
		time.Sleep(61 * time.Second)
		seen := g.inspectCount("a")
		time.Sleep(time.Hour)
		require.Equal(g, seen, g.inspectCount("a"))
		require.Empty(g, g.take())

		// Exit events for an unknown container and for a removed pod cause no polling.
		lists := g.listCount()
		g.events <- pleg.ContainerEvent{ID: "unknown", Exited: true}
		time.Sleep(time.Second)
		require.Equal(g, lists+1, g.listCount())
		g.set("a")
		g.events <- pleg.ContainerEvent{ID: "web", Exited: true}
		time.Sleep(10 * time.Second)
		require.Equal(g, seen+1, g.inspectCount("a"))
		require.Len(g, g.take(), 1)
	})
}

// The exit of an unknown container is polled for once a relist has identified its pod.
func TestExitOfUnknownContainer(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.settle()
		g.set("a", "sandbox=running", "web=running")
		g.events <- pleg.ContainerEvent{ID: "web", Exited: true}
		time.Sleep(5 * time.Second)
		require.Equal(g, changes{"a": {"sandbox=running", "web=running"}}, g.take())
		g.set("a", "sandbox=running", "web=exited")
		time.Sleep(1100 * time.Millisecond)
		require.Equal(g, changes{"a": {"sandbox=running", "web=exited"}}, g.take())
	})
}

// A failed inspection is retried without losing the change or delaying other pods.
func TestFailedInspection(t *testing.T) {
	withPLEG(t, noStream, func(g fixture) {
		g.set("a", "sandbox=running", "web=running")
		g.settle()
		g.locked(func() { g.inspectErr["a"] = errors.New("cannot inspect") })
		g.set("a", "sandbox=running", "web=exited")
		g.set("b", "sandbox2=running")
		time.Sleep(10 * time.Second)
		require.Equal(g, changes{"b": {"sandbox2=running"}}, g.take())
		require.InDelta(g, 12, g.inspectCount("a"), 2, "retried once a second")
		g.locked(func() { delete(g.inspectErr, "a") })
		time.Sleep(1100 * time.Millisecond)
		require.Equal(g, changes{"a": {"sandbox=running", "web=exited"}}, g.take())
		time.Sleep(10 * time.Second)
		require.Empty(g, g.take(), "reported once")
	})
}

// A change that is reverted before an inspection succeeds is not reported.
func TestRevertedChange(t *testing.T) {
	withPLEG(t, noStream, func(g fixture) {
		g.set("a", "sandbox=running")
		g.settle()
		g.locked(func() { g.inspectErr["a"] = errors.New("cannot inspect") })
		g.set("a", "sandbox=running", "web=running")
		time.Sleep(2 * time.Second)
		g.set("a", "sandbox=running")
		g.locked(func() { delete(g.inspectErr, "a") })
		time.Sleep(3 * time.Second)
		require.Empty(g, g.take())
	})
}

// A failed relist is retried every second and keeps the known statuses.
func TestFailedRelist(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.set("a", "sandbox=running")
		g.settle()
		g.locked(func() { g.noStream, g.listErr = true, errors.New("cannot list") })
		g.breakStream <- struct{}{}
		lists := g.listCount()
		time.Sleep(30 * time.Second)
		require.InDelta(g, 30, g.listCount()-lists, 2)
		require.EqualError(g, g.Health().Err, "cannot list")
		require.Empty(g, g.take(), "a failed listing is not an empty one")
		g.locked(func() { g.listErr = nil })
		time.Sleep(2 * time.Second)
		require.NoError(g, g.Health().Err)
		require.Empty(g, g.take())
	})
}

// A removed pod is reported once with an empty status, whether an event or a relist detects it.
func TestRemovedPod(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.set("a", "sandbox=running", "web=running")
		g.set("b", "sandbox2=exited")
		time.Sleep(time.Minute)
		g.settle()
		g.set("a")
		g.events <- pleg.ContainerEvent{ID: "web", Exited: true}
		synctest.Wait()
		list := g.Changes().Take()
		require.Len(g, list, 1)
		require.Equal(g, types.UID("a"), list[0].UID)
		require.Empty(g, list[0].Observed.Sandboxes)
		require.Empty(g, list[0].Observed.Containers)
		require.False(g, list[0].Observed.TakenAt.IsZero())
		g.set("b")
		time.Sleep(2 * time.Minute)
		require.Equal(g, changes{"b": {}}, g.take())
		time.Sleep(5 * time.Minute)
		require.Empty(g, g.take())
	})
}

// A hung inspection delays no other pod, and Health names its pod (INV-23).
func TestHungPod(t *testing.T) {
	withPLEG(t, noStream, func(g fixture) {
		g.locked(func() { g.hang["stuck"] = true })
		g.set("stuck", "sandbox=running")
		time.Sleep(2 * time.Second)
		for i := range 30 {
			g.set(types.UID(fmt.Sprint("p", i)), "sandbox=running")
		}
		time.Sleep(1100 * time.Millisecond)
		require.Len(g, g.take(), 30)
		h := g.Health()
		require.Equal(g, types.UID("stuck"), h.Slow)
		require.InDelta(g, 2, time.Since(h.SlowSince).Seconds(), 1.5)
		time.Sleep(10 * time.Minute)
		require.NoError(g, g.Check(time.Now()), "one hung pod does not make the PLEG unhealthy")
		require.InDelta(g, 6, g.inspectCount("stuck"), 2, "inspections of one pod do not overlap")
		require.Equal(g, h.SlowSince, g.Health().SlowSince, "counted from the first try")
		g.locked(func() { g.hang["stuck"] = false })
		time.Sleep(5 * time.Minute)
		require.Equal(g, changes{"stuck": {"sandbox=running"}}, g.take())
		require.Empty(g, g.Health().Slow)
	})
}

// Options.Inspections limits concurrent inspections.
func TestInspectionsAreBounded(t *testing.T) {
	withPLEG(t, func(m *testRuntime, o *pleg.Options) {
		m.inspectDelay, o.Inspections = time.Second, 4
		for i := range 20 {
			m.set(types.UID(fmt.Sprint("p", i)), "sandbox=running")
		}
	}, func(g fixture) {
		time.Sleep(4900 * time.Millisecond)
		synctest.Wait()
		require.Len(g, g.take(), 16)
		time.Sleep(200 * time.Millisecond)
		require.Len(g, g.take(), 4)
		require.Equal(g, 4, g.maxRunning)
	})
}

// An event during an inspection triggers another one, because the first may be stale.
func TestEventDuringInspection(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.set("a", "sandbox=running", "web=running")
		time.Sleep(time.Minute)
		g.settle()
		g.locked(func() { g.inspectDelay = time.Second })
		g.events <- pleg.ContainerEvent{UID: "a", ID: "web", Exited: true}
		synctest.Wait()
		g.set("a", "sandbox=running", "web=exited")
		g.events <- pleg.ContainerEvent{UID: "a", ID: "web", Exited: true}
		time.Sleep(1500 * time.Millisecond)
		require.Empty(g, g.take())
		time.Sleep(time.Second)
		require.Equal(g, changes{"a": {"sandbox=running", "web=exited"}}, g.take())
	})
}

// An inspection that started before a container was created does not confirm its exit.
func TestExitDuringInspection(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.set("a", "sandbox=running")
		time.Sleep(2 * time.Second)
		g.settle()
		g.locked(func() { g.inspectDelay = 2 * time.Second })
		g.events <- pleg.ContainerEvent{UID: "a"}
		time.Sleep(time.Second) // the inspection is in flight
		g.set("a", "sandbox=running", "web=running")
		g.events <- pleg.ContainerEvent{UID: "a", ID: "web", Exited: true}
		time.Sleep(4 * time.Second)
		require.Equal(g, changes{"a": {"sandbox=running", "web=running"}}, g.take())
		g.set("a", "sandbox=running", "web=exited")
		time.Sleep(5 * time.Second)
		require.Equal(g, changes{"a": {"sandbox=running", "web=exited"}}, g.take())
	})
}

// A slow relist does not overwrite the result of a newer inspection.
func TestStaleRelist(t *testing.T) {
	withPLEG(t, noStream, func(g fixture) {
		g.set("a", "sandbox=running", "web=running")
		g.settle()
		g.locked(func() { g.listDelay = 10 * time.Second })
		time.Sleep(2 * time.Second) // a relist that saw the container running is in flight
		g.set("a", "sandbox=running", "web=exited")
		g.locked(func() { g.noStream = false })
		time.Sleep(2 * time.Second)
		g.events <- pleg.ContainerEvent{UID: "a", ID: "web", Exited: true}
		require.Equal(g, changes{"a": {"sandbox=running", "web=exited"}}, g.take())
		time.Sleep(time.Minute)
		require.Empty(g, g.take())
	})
}

// Relist requests take effect immediately and are coalesced.
func TestRelistOnDemand(t *testing.T) {
	withPLEG(t, nil, func(g fixture) {
		g.settle()
		lists := g.listCount()
		for range 10 {
			g.Relist()
		}
		synctest.Wait()
		require.Equal(g, lists+1, g.listCount())
	})
}

// A slow consumer does not block the PLEG, and receives each pod's latest status.
func TestChangesKeepTheNewest(t *testing.T) {
	withPLEG(t, noStream, func(g fixture) {
		g.set("a", "sandbox=running")
		time.Sleep(2 * time.Second)
		g.set("a", "sandbox=running", "web=running")
		time.Sleep(2 * time.Second)
		g.set("a", "sandbox=running", "web=exited")
		time.Sleep(2 * time.Second)
		synctest.Wait()
		<-g.Changes().Wait()
		list := g.Changes().Take()
		require.Len(g, list, 1)
		require.Equal(g, []string{"sandbox=running", "web=exited"}, states(list[0].Observed))
		require.Empty(g, g.Changes().Take())
		select {
		case <-g.Changes().Wait():
			require.Fail(g, "spurious wake-up")
		default:
		}
	})
}

func TestCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pleg.NewEvented(newTestRuntime(t), pleg.Options{})
		require.EqualError(t, p.Check(time.Now()), "pleg has not listed the pods yet")
	})
	withPLEG(t, func(m *testRuntime, _ *pleg.Options) { m.noStream, m.listErr = true, errors.New("connection refused") }, func(g fixture) {
		synctest.Wait()
		require.EqualError(g, g.Check(time.Now()), "pleg has not listed the pods yet: connection refused")
		g.locked(func() { g.listErr = nil; g.hang["stuck"] = true })
		g.set("stuck", "sandbox=running")
		time.Sleep(1100 * time.Millisecond)
		require.NoError(g, g.Check(time.Now()))
		g.locked(func() { g.listErr = errors.New("connection refused") })
		time.Sleep(170 * time.Second)
		require.NoError(g, g.Check(time.Now()))
		time.Sleep(20 * time.Second)
		require.ErrorContains(g, g.Check(time.Now()), "pleg was last seen active 3m1")
		require.ErrorContains(g, g.Check(time.Now()), "the threshold is 3m0s; the inspection of pod stuck has been running for")
		g.locked(func() { g.listErr = nil })
		time.Sleep(2 * time.Second)
		require.NoError(g, g.Check(time.Now()))
	})
}
