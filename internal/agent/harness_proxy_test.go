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
