package agent

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// awaitPhase waits until the hot upgrade of pod a is in a phase.
func (f *proxyFixture) awaitPhase(phase string) {
	f.Helper()
	for range 600 {
		if strings.HasSuffix(f.sidecarSetState("mesh").Pods[0].Slots["proxy"], " "+phase) {
			return
		}
		f.advance(100 * time.Millisecond)
	}
	require.Fail(f, "pod a does not reach phase "+phase)
}

// slotImages returns the images that the spec of pod a gives proxy-1 and proxy-2.
func (f *proxyFixture) slotImages() string {
	var images []string
	for _, c := range f.getPod("a").Spec.Containers {
		if c.Name != "main" {
			images = append(images, c.Image)
		}
	}
	return strings.Join(images, " ")
}

func (f *proxyFixture) interruptedPods() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Join(slices.DeleteFunc(slices.Clone(f.pods), func(name string) bool { return f.outages[name] == 0 }), " ")
}

func (f *proxyFixture) crash(container string) {
	f.Helper()
	require.NoError(f, f.cri.ExitNamed(fakecri.ContainerKey{UID: string(f.uid("a")), Name: container}, 1, "Error"))
}

// TestFailingHotUpgrades disturbs hot upgrades at awkward moments. Each begins with three pods that serve with proxy:1
// in proxy-1. The images 1, 2 and 3 work; hang runs but never listens; crash and late exit after 2 and 5 seconds.
func TestFailingHotUpgrades(t *testing.T) {
	needs.Long(t)
	const (
		probed   = hotProxy + "readiness" + proxyProbe
		hold     = "nodelet.dev/on-failure: Hold"
		rollback = "nodelet.dev/on-failure: Rollback"
	)
	for _, c := range []struct {
		name    string
		fixture *proxyFixture
		story   func(f *proxyFixture)
		// The outcome: the slots of pod a, the state of each pod unless the set is deleted, and the pods that were down for
		// some time. All are up in the end.
		slots, states, interrupted string
	}{
		{
			name: "a pod is added after the new version has failed", fixture: &proxyFixture{fields: hotProxy, annotations: []string{hold}},
			story: func(f *proxyFixture) {
				f.apply("crash", "good", 0)
				f.awaitPhase("Failed")
				f.pods = append(f.pods, "d")
				f.apply("crash", "good", 2*time.Minute)
			},
			slots: "proxy:1 proxy:crash", states: "Failed,Old,Old,Old", interrupted: "",
		},
		{
			name: "a version that was briefly ready is rolled back", fixture: &proxyFixture{fields: hotProxy, annotations: []string{rollback}},
			story: func(f *proxyFixture) { f.apply("crash", "good", 5*time.Minute) },
			slots: "proxy:1 empty:1", states: "RolledBack,Old,Old", interrupted: "a",
		},
		{
			name: "the agent restarts while the old slot drains for a version that hangs", fixture: &proxyFixture{fields: probed, drain: 15 * time.Second},
			story: func(f *proxyFixture) {
				f.apply("hang", "good", 0)
				f.awaitPhase("Resetting")
				f.restart()
				f.apply("hang", "good", 5*time.Minute)
			},
			slots: "proxy:1 empty:1", states: "RolledBack,Old,Old", interrupted: "a",
		},
		{
			name: "the power fails while the old slot drains for a version that hangs", fixture: &proxyFixture{fields: probed, drain: 15 * time.Second},
			story: func(f *proxyFixture) {
				f.apply("hang", "good", 0)
				f.awaitPhase("Resetting")
				f.powerCycle()
				f.apply("hang", "good", 5*time.Minute)
			},
			slots: "proxy:1 empty:1", states: "RolledBack,Old,Old", interrupted: "a b c",
		},
		{
			name: "a bad edit arrives while the old slot drains for a good one", fixture: &proxyFixture{fields: probed, drain: 15 * time.Second},
			story: func(f *proxyFixture) {
				f.pods = f.pods[:1] // which of several pods gets the second edit depends on the order of their reports
				f.apply("2", "good", 0)
				f.awaitPhase("Resetting")
				f.apply("hang", "good", 5*time.Minute)
			},
			slots: "empty:1 proxy:2", states: "RolledBack", interrupted: "a",
		},
		{
			name: "the user reverts while a version that hangs looks ready", fixture: &proxyFixture{fields: probed},
			story: func(f *proxyFixture) {
				f.apply("hang", "good", 0)
				f.awaitPhase("Ready")
				f.apply("1", "good", 5*time.Minute)
			},
			slots: "empty:1 proxy:1", states: "Updated,Updated,Updated", interrupted: "a",
		},
		{
			name: "a good version crashes once while the old slot drains", fixture: &proxyFixture{fields: probed, drain: 15 * time.Second},
			story: func(f *proxyFixture) {
				f.apply("2", "good", 0)
				f.awaitPhase("Resetting")
				f.advance(time.Second)
				f.crash("proxy-2")
				f.advance(5 * time.Minute)
			},
			slots: "proxy:2 empty:1", states: "Updated,Updated,Updated", interrupted: "a", // by the first retry
		},
		{
			name: "the power fails halfway to the deadline of a missing image", fixture: &proxyFixture{fields: probed, annotations: []string{rollback}},
			story: func(f *proxyFixture) {
				f.cri.Inject(fakecri.Fault{RPC: "PullImage", Image: "proxy:3", Times: -1, Err: status.Error(codes.NotFound, "not found")})
				f.apply("3", "good", 6*time.Minute)
				f.powerCycle()
				f.apply("3", "good", 6*time.Minute)
			},
			// The old slot has restarted beside a newer peer that cannot start, so the pod goes back. It then waits again.
			slots: "proxy:1 proxy:3", states: "Updating,Old,Old", interrupted: "a b c",
		},
		{
			name: "the set is deleted after the new version has failed", fixture: &proxyFixture{fields: hotProxy, annotations: []string{hold}},
			story: func(f *proxyFixture) {
				f.apply("crash", "good", 0)
				f.awaitPhase("Failed")
				f.apply("", "good", 5*time.Minute)
			},
			slots: "proxy:1 empty:1", states: "", interrupted: "a",
		},
		{
			name: "a fix arrives while the previous version is being restored", fixture: &proxyFixture{fields: hotProxy, drain: 15 * time.Second},
			story: func(f *proxyFixture) {
				f.apply("late", "good", 0)
				f.awaitPhase("Reverting")
				f.apply("2", "good", 5*time.Minute)
			},
			slots: "proxy:2 empty:1", states: "Updated,Updated,Updated", interrupted: "a",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			withProxies(t, c.fixture, func(f *proxyFixture) {
				c.story(f)
				states := ""
				if len(f.a.SidecarSets()) > 0 {
					states = f.states()
				}
				require.Equal(f, c.states, states)
				require.Equal(f, c.slots, f.slotImages())
				require.Equal(f, c.interrupted, f.interruptedPods())
				require.NotContains(f, f.availability(), "down")
			})
		})
	}
}

// A new slot may take the listener in its postStart hook, before it is ever ready.
func TestRevertDuringPostStartChecksOldSlot(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		edits    []string
		restarts int32
	}{
		"in the hook":         {[]string{"2"}, 1},
		"after a second edit": {[]string{"2", "crash"}, 1},
		"after a crash":       {[]string{"crash"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			crash := func(_ context.Context, p *fakecri.Process) int { p.Sleep(time.Second); return 1 }
			withAgent(t, fakecri.Options{Programs: map[string]fakecri.Program{"proxy:crash": crash}}, fileSource, func(s *testAgent) {
				f := &proxyFixture{testAgent: s, pods: []string{"a"}, fields: hotProxy + `lifecycle: {postStart: {exec: {command: [sleep, "20"]}}}, `}
				f.apply("1", "good", 2*time.Minute)
				for _, image := range c.edits {
					f.apply(image, "good", 8*time.Second)
				}
				f.apply("1", "good", 2*time.Minute)
				require.Equal(s, "proxy:1 empty:1", f.slotImages())
				restarts := map[string]int32{}
				for _, status := range s.getPod("a").Status.ContainerStatuses {
					restarts[status.Name] = status.RestartCount
				}
				require.Equal(s, c.restarts, restarts["proxy-1"])
			})
		})
	}
}
