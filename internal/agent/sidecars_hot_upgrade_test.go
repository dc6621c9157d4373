package agent

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// proxyFixture is a set of pods with a proxy sidecar. The probe of either hot-upgrade container (slot) passes if any
// proxy in the pod is listening.
type proxyFixture struct {
	*testAgent

	fields               string // extra YAML fields of the sidecar container
	key, restartOnChange string // override the ConfigMap's key and the restart-on-change annotation
	pods, annotations    []string
	drain                time.Duration // how long a proxy runs after it has closed its listener

	mu        sync.Mutex
	listeners map[string]int // by pod
	outages   map[string]int
	hooks     []string
}

const (
	hotProxy   = `upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: "empty:1"}, `
	proxyProbe = `Probe: {exec: {command: [connect, $(POD)]}}, `
)

func withProxies(t *testing.T, f *proxyFixture, test func(f *proxyFixture)) {
	t.Helper()
	f.listeners, f.outages, f.pods = map[string]int{}, map[string]int{}, []string{"a", "b", "c"}
	programs := map[string]fakecri.Program{}
	for _, tag := range []string{"1", "2", "3", "hang", "crash", "late"} {
		programs["proxy:"+tag] = func(ctx context.Context, p *fakecri.Process) int { return f.proxy(ctx, p, tag+p.Env["MODE"]) }
	}
	withAgent(t, fakecri.Options{Programs: programs, Exec: f.exec}, fileSource, func(s *testAgent) {
		f.testAgent = s
		f.apply("1", "good", 15*time.Second)
		require.Equal(s, "Updated,Updated,Updated", f.states())
		test(f)
	})
}

func (f *proxyFixture) proxy(ctx context.Context, p *fakecri.Process, behavior string) int {
	switch {
	case strings.Contains(behavior, "hang"):
		<-ctx.Done()
		return 137
	case strings.Contains(behavior, "crash"):
		p.Sleep(2 * time.Second)
		return 1
	case strings.Contains(behavior, "late"):
		p.Sleep(5 * time.Second)
		return 1
	}
	f.listen(p.Pod, 1)
	select {
	case <-p.Terminated():
	case <-ctx.Done():
	}
	f.listen(p.Pod, -1)
	p.Sleep(f.drain)
	return 0
}

func (f *proxyFixture) listen(name string, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.listeners[name] += n; f.listeners[name] == 0 {
		f.outages[name]++
	}
}

func (f *proxyFixture) exec(_ context.Context, container string, command []string) (out fakecri.ExecResult, handled bool) {
	time.Sleep(time.Millisecond) // lets a just-started proxy open its listener first
	f.mu.Lock()
	defer f.mu.Unlock()
	if command[0] != "connect" {
		f.hooks = append(f.hooks, command[0]+" "+container)
	} else if f.listeners[command[1]] == 0 {
		out.ExitCode = 1
	}
	return out, true
}

// availability returns "up/N" or "down/N" for each pod, where N is its number of outages.
func (f *proxyFixture) availability() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []string
	for _, name := range f.pods {
		out = append(out, fmt.Sprintf("%s/%d", []string{"down", "up", "up"}[f.listeners[name]], f.outages[name]))
	}
	return strings.Join(out, ",")
}

func (f *proxyFixture) states() string {
	var out []string
	for _, r := range f.sidecarSetState("mesh").Pods {
		out = append(out, r.State)
	}
	return strings.Join(out, ",")
}

// apply sends the manifests and waits. An empty mode deletes the ConfigMap, and an empty image deletes the SidecarSet.
func (f *proxyFixture) apply(image, mode string, wait time.Duration) {
	set := objects.Set{Source: objects.FileSource}
	if image != "" {
		set.SidecarSets = []*kruise.SidecarSet{f.newSidecarSet("mesh", `
selector: {matchLabels: {app: web}}
patchPodMetadata: [{annotations: {nodelet.dev/restart-on-change: `+cmp.Or(f.restartOnChange, "proxy")+`}}]
containers: [{name: proxy, image: "proxy:`+image+`", `+f.fields+`env: [{name: MODE, valueFrom: {configMapKeyRef: {name: conf, key: MODE}}}],
  transferEnv: [{sourceContainerName: main, envName: POD}]}]`, f.annotations...)}
	}
	for _, name := range f.pods {
		p := selectedPod(name)
		p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "POD", Value: name}}
		set.Pods = append(set.Pods, p)
	}
	if mode != "" {
		meta := metav1.ObjectMeta{Namespace: set.Pods[0].Namespace, Name: "conf"}
		set.Objects = []objects.Object{&corev1.ConfigMap{ObjectMeta: meta, Data: map[string]string{cmp.Or(f.key, "MODE"): mode}}}
	}
	f.sendSet(set)
	f.advance(wait)
}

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
