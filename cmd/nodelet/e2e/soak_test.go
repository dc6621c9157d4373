package e2e

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/node/logs/kept"
	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// soakManifest changes the image of a Deployment in each cycle, and replaces its pods in every third. The other objects
// get new names, which exposes leaks in state that is keyed by name.
func soakManifest(cycle int) string {
	const spec = `terminationGracePeriodSeconds: 1,
  volumes: [{name: settings, configMap: {name: %s}}, {name: tmp, emptyDir: {medium: Memory}}],
  containers: [{name: main, image: %q, command: [sh, -c, "trap exit TERM; echo up; sleep 9999 & wait"],
    readinessProbe: {exec: {command: ["true"]}, periodSeconds: 1},
    volumeMounts: [{name: settings, mountPath: /settings}, {name: tmp, mountPath: /tmp}]}]`
	name := fmt.Sprint("cycle-", cycle)
	return fmt.Sprintf(`{apiVersion: v1, kind: ConfigMap, metadata: {name: web}, data: {cycle: %[1]s}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 2, selector: {matchLabels: {app: web}},
  template: {metadata: {labels: {app: web}, annotations: {generation: "%[2]d"}}, spec: {%[3]s}}}}
---
{apiVersion: batch/v1, kind: CronJob, metadata: {name: cron}, spec: {schedule: "* * * * *", jobTemplate: {spec: {template: {spec: {
  restartPolicy: Never, volumes: [{name: out, hostPath: {path: OUT}}],
  containers: [{name: main, image: %[5]q, command: [sh, -c, "echo run >> /out/cron"], volumeMounts: [{name: out, mountPath: /out}]}]}}}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: %[1]s}, spec: {selector: {app: web}, ports: [{port: 80}]}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: %[1]s}}
---
{apiVersion: v1, kind: Pod, metadata: {name: %[1]s}, spec: {%[4]s}}
`, name, cycle/3, fmt.Sprintf(spec, "web", []string{imageOne, imageTwo}[cycle%2]), fmt.Sprintf(spec, name, imageOne), imageOne)
}

// warmUpCycles is enough cycles to fill the event log, and 1 MB of kept logs.
const warmUpCycles = 120

// TestRealSoak compares the idle agent's resource usage before and after a long workload. A warm-up precedes the first
// measurement: it fills the event log, the kept logs and the caches, which are bounded but never emptied.
func TestRealSoak(t *testing.T) {
	needs.Isolation(t)
	duration, err := time.ParseDuration(os.Getenv("E2E_SOAK"))
	if err != nil {
		t.Skip("run it with make test-real RUN=Soak SOAK=30m")
	}
	if !inPrivateNetns(t) {
		return
	}
	c := testenv.ForTest(t, testenv.V2)
	importImageTwo(t, c)
	n := newNode(t, binary(t), c.Endpoint(), "-v", "0")
	n.configure("enableProfilingHandler: true\nkeptLogsMaxSize: 1M\n")
	n.start()
	n.removeAllPods()
	user, cycle := newKubeShell(t, n, controlplane.FindForTest(t, repoRoot)), 0
	work := func(d time.Duration) map[string]float64 {
		for end := time.Now().Add(d); cycle < warmUpCycles || time.Now().Before(end); cycle++ {
			soakCycle(n, user, cycle)
		}
		n.removeAllPods()
		time.Sleep(70 * time.Second) // for the periodic cleanups
		return n.usage(c)
	}
	cold, before, after := n.usage(c), work(0), work(duration)
	t.Logf("%d cycles, %d runs of the CronJob", cycle, len(n.podOutput("cron")))
	require.GreaterOrEqual(t, len(n.podOutput("cron")), int(duration.Minutes()))
	for _, limit := range []struct {
		name   string
		factor float64
	}{
		{"live heap", 1.1},
		{"anonymous memory", 1.2},
		{"goroutines", 1},
		{"descriptors", 1},
		{"state file", 1},
		{"kept logs", 1.1},
		{"mounts", 0},
		{"addresses", 0},
		{"pod directories", 0},
	} {
		t.Logf("%-17s new %9.0f, after the warm-up %9.0f, at the end %9.0f", limit.name, cold[limit.name], before[limit.name], after[limit.name])
		assert.LessOrEqual(t, after[limit.name], before[limit.name]*limit.factor, limit.name)
	}
}

func soakCycle(n *node, user kubeShell, cycle int) {
	ctx, cancel := context.WithCancel(n.t.Context())
	defer cancel()
	var watched strings.Builder
	watch := user.command(ctx, "exec kubectl get pods --watch")
	watch.Stdout = &watched
	require.NoError(n.t, watch.Start())
	name := fmt.Sprint("cycle-", cycle)
	n.apply("soak", soakManifest(cycle))
	n.awaitReady(name)
	n.output("rollout", "status", "deployment/web")
	user.requireOutput(fmt.Sprintf("kubectl exec %[1]s -- nslookup -type=a %[1]s.default.svc.cluster.local; kubectl logs %[1]s", name),
		`^Address: 10\.[0-9.]+$`, "^up$")
	cancel()
	_ = watch.Wait() // it was killed
	require.Contains(n.t, watched.String(), name)
}

// usage returns the agent's resource usage, and saves its profiles in bin.
func (n *node) usage(c *testenv.Containerd) map[string]float64 {
	read := func(path string) string {
		body, err := n.client.open(n.t.Context(), path)
		require.NoError(n.t, err)
		defer func() { require.NoError(n.t, body.Close()) }()
		text, err := io.ReadAll(body)
		require.NoError(n.t, err)
		return string(text)
	}
	file := func(path string) string {
		text, err := os.ReadFile(path)
		require.NoError(n.t, err)
		return string(text)
	}
	number := func(text, name string) float64 {
		found := regexp.MustCompile(`(?m)^` + name + `\s+(\S+)`).FindStringSubmatch(text)
		require.NotNil(n.t, found, name)
		value, err := strconv.ParseFloat(found[1], 64)
		require.NoError(n.t, err)
		return value
	}
	count := func(patterns ...string) (found float64) {
		for _, pattern := range patterns {
			names, err := filepath.Glob(pattern)
			require.NoError(n.t, err)
			found += float64(len(names))
		}
		return found
	}
	status := file(fmt.Sprintf("/proc/%d/status", n.process.Process.Pid))
	read("/debug/pprof/heap?gc=1")
	heap, metrics, mounts := read("/debug/pprof/heap?gc=1&debug=1"), read("/metrics"), file("/proc/self/mounts")
	for name, path := range map[string]string{"heap": "heap", "goroutines": "goroutine?debug=1"} {
		to := filepath.Join(repoRoot, "bin", "soak-"+name+time.Now().Format("-150405"))
		require.NoError(n.t, os.WriteFile(to, []byte(read("/debug/pprof/"+path)), 0o600))
	}
	// A scrape of the metrics and the periodic tasks start short-lived goroutines. A leaked one is in every profile.
	goroutines := math.Inf(1)
	for range 10 {
		goroutines = min(goroutines, number(read("/debug/pprof/goroutine?debug=1"), "goroutine profile: total"))
		time.Sleep(150 * time.Millisecond)
	}
	keptDir := filepath.Join(n.dir, "logs", kept.Dir)
	return map[string]float64{
		"live heap": number(heap, "# HeapAlloc ="), "anonymous memory": 1024 * number(status, "RssAnon:"),
		"goroutines": goroutines, "descriptors": number(metrics, "process_open_fds"),
		"state file":      float64(len(file(filepath.Join(n.dir, "root", "state.db")))),
		"kept logs":       count(filepath.Join(keptDir, "*")),
		"mounts":          float64(strings.Count(mounts, " "+n.dir+"/") + strings.Count(mounts, " "+c.Dir()+"/")),
		"addresses":       count(filepath.Join(c.Dir(), "cni", "data", "*", "*.*.*.*")),
		"pod directories": count(filepath.Join(n.dir, "root", "pods", "*"), filepath.Join(n.dir, "logs", "*")) - count(keptDir),
	}
}
