package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// The new hot-upgrade slot must pass its probes after the old one stops, because the old one can answer them or drain
// for a long time (INV-41).
func TestHotUpgradeMustPassAlone(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		probe, image string
		drain        time.Duration
	}{
		"readiness":   {"readiness" + proxyProbe, "hang", 0},
		"liveness":    {"liveness" + proxyProbe, "hang", 0},
		"startup":     {"startup" + proxyProbe, "hang", 0},
		"long drain":  {"readiness" + proxyProbe, "hang", 25 * time.Second},
		"later crash": {"", "late", 0},
	} {
		t.Run(name, func(t *testing.T) {
			withProxies(t, &proxyFixture{fields: hotProxy + c.probe, drain: c.drain}, func(f *proxyFixture) {
				f.apply(c.image, "good", 10*time.Second)
				require.Equal(f, "up/1,up/0,up/0", f.availability())
				require.Len(f, f.eventsWithReason("mesh", "SidecarUpgradeFailed"), 1)
				f.restart()
				f.apply(c.image, "good", 30*time.Second)
				require.Equal(f, "RolledBack,Old,Old", f.states())
				f.apply("2", "good", 20*time.Second+3*c.drain)
				require.Equal(f, "Updated,Updated,Updated", f.states())
				require.Equal(f, "up/1,up/0,up/0", f.availability())
				require.Len(f, f.eventsWithReason("mesh", "RolloutStarted"), 2)
				require.Len(f, f.eventsWithReason("mesh", "RolloutComplete"), 1)
			})
		})
	}
}

func TestOldSlotKeepsServingWhenNewVersionCrashes(t *testing.T) {
	needs.Long(t)
	withProxies(t, &proxyFixture{fields: hotProxy, annotations: []string{"nodelet.dev/on-failure: Hold"}}, func(f *proxyFixture) {
		f.apply("crash", "good", 30*time.Second)
		require.Equal(f, "Failed,Old,Old", f.states())
		require.Equal(f, "up/0,up/0,up/0", f.availability())
	})
}

func TestOldSlotDrains(t *testing.T) {
	needs.Long(t)
	f := &proxyFixture{fields: hotProxy + "readiness" + proxyProbe, drain: time.Hour, annotations: []string{`nodelet.dev/drain-seconds: "50"`}}
	withProxies(t, f, func(f *proxyFixture) {
		f.apply("2", "good", 50*time.Second)
		require.Equal(f, "main=app:1 proxy-1=proxy:1 proxy-2=proxy:2", f.images("a"))
		require.Equal(f, "proxy-1 is draining, for at most 50 s", f.sidecarSetState("mesh").Pods[0].Error)
		f.advance(15 * time.Second)
		require.Equal(f, "Updated,Updating,Old", f.states())
		f.powerCycle()
		f.apply("2", "good", 15*time.Second)
		require.Equal(f, "Updated,Updated,Updating", f.states(), "a reboot does not count as a failure of the new version")
	})
}

func TestIdleSlotNeedsNoShell(t *testing.T) {
	needs.Long(t)
	hooks := "lifecycle: {postStart: {exec: {command: [start]}}, preStop: {exec: {command: [stop]}}}, "
	for command, restarts := range map[string]int32{"[/usr/sbin/proxy]": 0, "[sh, -c, 'exit 127']": 1} {
		withProxies(t, &proxyFixture{fields: hotProxy + hooks + "command: " + command + ", "}, func(f *proxyFixture) {
			idle := f.getPod("a").Status.ContainerStatuses[2]
			require.Equal(f, "proxy-2", idle.Name)
			require.True(f, idle.Ready)
			require.Equal(f, restarts, idle.RestartCount)
			f.apply("2", "good", 30*time.Second)
			require.Equal(f, "main=app:1 proxy-1=empty:1 proxy-2=proxy:2", f.images("c"))
			require.Empty(f, f.eventsWithReason("a", "Failed"))
			require.Equal(f, strings.Repeat("start proxy-1,", 3)+strings.Repeat("start proxy-2,stop proxy-1,", 3), strings.Join(f.hooks, ",")+",")
		})
	}
}

func TestSidecarConfigurationRollsOut(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct{ fields, policy, failed, fixed string }{
		"cold":           {"", "Hold", "down/1,up/0,up/0", "up/1,up/1,up/1"},
		"hot":            {hotProxy, "Hold", "up/0,up/0,up/0", "up/0,up/0,up/0"},
		"cold, rollback": {"", "Rollback", "up/1,up/0,up/0", "up/2,up/1,up/1"},
		// Without a network probe, only a restart makes sure that the old slot serves.
		"hot, rollback": {hotProxy, "Rollback", "up/1,up/0,up/0", "up/1,up/0,up/0"},
	} {
		t.Run(name, func(t *testing.T) {
			withProxies(t, &proxyFixture{fields: c.fields, annotations: []string{"nodelet.dev/on-failure: " + c.policy}}, func(f *proxyFixture) {
				f.apply("1", "", 5*time.Second)
				require.Equal(f, "Updated,Updated,Updated", f.states(), "a deleted ConfigMap changes nothing")
				f.apply("1", "crash", 40*time.Second)
				require.Equal(f, c.failed, f.availability())
				f.apply("1", "better", 30*time.Second)
				require.Equal(f, c.fixed, f.availability())
				require.Equal(f, "Updated,Updated,Updated", f.states())
				require.Len(f, f.eventsWithReason("c", "SidecarUpdate"), 1)
			})
		})
	}
}

func TestFailedConfigStaysBlockedAfterPodDeletion(t *testing.T) {
	needs.Long(t)
	withProxies(t, &proxyFixture{}, func(f *proxyFixture) {
		f.apply("1", "crash", 20*time.Second)
		f.pods = f.pods[1:]
		f.apply("1", "crash", 10*time.Second)
		f.restart()
		f.apply("1", "crash", 10*time.Second)
		f.apply("1", "good", 10*time.Second)
		require.Equal(f, "up/0,up/0", f.availability())
		require.Equal(f, "Updated,Updated", f.states())
		f.apply("", "better", 10*time.Second)
		require.Equal(f, "up/1,up/1", f.availability(), "without the SidecarSet, each pod follows its restart-on-change annotation")
	})
}

func TestFailedHotUpgradeWithRebootAndNewPod(t *testing.T) {
	needs.Long(t)
	withProxies(t, &proxyFixture{fields: hotProxy + "readiness" + proxyProbe}, func(f *proxyFixture) {
		f.apply("hang", "good", 4*time.Second)
		f.powerCycle()
		f.pods = append(f.pods, "d")
		f.apply("hang", "good", 45*time.Second)
		require.NotContains(f, f.availability(), "down")
		require.Equal(f, "RolledBack,Old,Old,Old", f.states())
		require.Contains(f, f.sidecarSetState("mesh").Pods[0].Error, "failed its probe after it took over")
	})
}

func TestMissingKeyStopsNoSidecar(t *testing.T) {
	withProxies(t, &proxyFixture{}, func(f *proxyFixture) {
		f.key = "TYPO"
		f.apply("1", "good", 15*time.Second)
		require.Equal(f, "up/0,up/0,up/0", f.availability())
		require.Contains(f, f.sidecarSetState("mesh").Pods[0].Error, "MODE")
	})
}

func TestUninjectableEditFailsTheRollout(t *testing.T) {
	withProxies(t, &proxyFixture{}, func(f *proxyFixture) {
		f.restartOnChange = "prxy"
		f.apply("1", "good", 15*time.Second)
		got := f.a.Snapshot().SidecarSets[0].Progress
		require.Equal(f, "Failed", got.State)
		require.Contains(f, got.Message, `"prxy"`)
		require.Equal(f, "up/0,up/0,up/0", f.availability())
	})
}
