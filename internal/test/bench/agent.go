package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// readyWait bounds every wait for pods.
const readyWait = 5 * time.Minute

// agent is the node agent being measured. It runs the pods of a manifest directory.
type agent struct {
	subject     string
	dir         string
	args        []string
	hostNetwork bool
	files       map[string]string // configuration files, by path relative to dir
	probes      string            // YAML appended to every container
	process     *exec.Cmd
}

// newNodelet returns nodelet with a pod limit that no measurement reaches.
func newNodelet(o options, dir, endpoint string) *agent {
	a := &agent{subject: subjectNodelet, dir: dir, files: map[string]string{
		"config.yaml": "apiVersion: config.nodelet.dev/v1alpha1\nkind: NodeletConfiguration\nmaxPods: 10000\nevictionHard: {}\n" +
			"imageGCHighThresholdPercent: 100\n" + fmt.Sprintln("enableProfilingHandler:", o.profiles != ""),
	}}
	a.args = []string{
		o.nodelet, "run", "--config", a.path("config.yaml"), "--root-dir", a.path("root"), "--run-dir", a.path("run"),
		"--pod-logs-dir", a.path("logs"), "--static-pod-path", a.path("manifests"), "--runtime-endpoint", endpoint,
		"--node-name", "bench",
	}
	return a
}

// newKubelet returns a kubelet without an API server, as lean as its settings
// allow: no server, no evictions, no cgroups of its own.
func newKubelet(bin, dir, endpoint string) *agent {
	a := &agent{subject: subjectKubelet, dir: dir}
	a.files = map[string]string{"config.yaml": fmt.Sprintf(`apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
staticPodPath: %s
fileCheckFrequency: 20s
containerRuntimeEndpoint: %s
podLogsDir: %s
enableServer: false
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
failCgroupV1: false
failSwapOn: false
maxPods: 10000
localStorageCapacityIsolation: false
evictionHard:
  {memory.available: "0%%", nodefs.available: "0%%", imagefs.available: "0%%", nodefs.inodesFree: "0%%", imagefs.inodesFree: "0%%"}
imageGCHighThresholdPercent: 100
registryPullQPS: 0
makeIPTablesUtilChains: false
`, a.path("manifests"), endpoint, a.path("logs"))}
	a.args = []string{
		bin, "--config", a.path("config.yaml"), "--root-dir", a.path("root"), "--cert-dir", a.path("pki"), "--hostname-override",
		"bench", "--node-ip", "192.0.2.1", // otherwise each sync waits for a DNS lookup of the node's name
	}
	return a
}

func (a *agent) path(elem ...string) string {
	return filepath.Join(append([]string{a.dir}, elem...)...)
}

func (a *agent) pid() int { return a.process.Process.Pid }

// start starts the agent without waiting for it to be ready.
func (a *agent) start(context.Context) error {
	if err := os.MkdirAll(a.path("manifests"), 0o700); err != nil {
		return err
	}
	for name, text := range a.files {
		if err := os.WriteFile(a.path(name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	log, err := os.OpenFile(a.path("log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	a.process = exec.Command(a.args[0], a.args[1:]...) //nolint:noctx // stop terminates it gracefully after the last measurement
	a.process.Stdout, a.process.Stderr = log, log
	a.process.Env = append(os.Environ(), "DBUS_SYSTEM_BUS_ADDRESS=unix:path="+a.path("no-bus")) // hides the host's logind
	return a.process.Start()
}

func (a *agent) stop() error {
	if err := a.process.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	if err := a.process.Wait(); err != nil {
		return fmt.Errorf("%s did not exit cleanly: %w", a.subject, err)
	}
	return nil
}

// manifest returns a pod that exits promptly on SIGTERM.
func manifest(name string, hostNetwork bool) string {
	return fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: %s, namespace: bench}
spec:
  terminationGracePeriodSeconds: 2
  hostNetwork: %t
  containers:
  - name: main
    image: "nodelet.local/busybox:1"
    imagePullPolicy: IfNotPresent
    command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
`, name, hostNetwork)
}

// withServer makes the pods of a manifest serve HTTP on a port.
func withServer(manifest string, port int) string {
	return strings.ReplaceAll(manifest, "sleep infinity", fmt.Sprint("echo >index.html; httpd -f -p ", port))
}

// apply moves pod manifests into place, and returns the time of the first rename.
func (a *agent) apply(names ...string) (time.Time, error) {
	for _, name := range names {
		if err := os.WriteFile(a.path(name), []byte(manifest(name, a.hostNetwork)+a.probes), 0o600); err != nil {
			return time.Time{}, err
		}
	}
	began := time.Now()
	for _, name := range names {
		if err := os.Rename(a.path(name), a.path("manifests", name+".yaml")); err != nil {
			return began, err
		}
	}
	return began, nil
}

// workloads returns a manifest with the given numbers of Deployments, replicas and Services.
func workloads(deployments, replicas, serviceCount int) string {
	var out strings.Builder
	for i := range deployments {
		_, spec, _ := strings.Cut(manifest("app", false), "spec:\n")
		fmt.Fprintf(&out, `---
apiVersion: apps/v1
kind: Deployment
metadata: {name: app%d, namespace: bench}
spec:
  replicas: %d
  selector: {matchLabels: {app: app%d}}
  template:
    metadata: {labels: {app: app%d}}
    spec:
`, i, replicas, i, i)
		for line := range strings.Lines(spec) {
			out.WriteString("    " + line)
		}
	}
	return out.String() + services(serviceCount, deployments)
}

// servicePort is the port and the target port of each Service.
const servicePort = 80

// services returns a manifest of Services that select the Deployments round-robin.
func services(count, deployments int) string {
	var out strings.Builder
	for i := range count {
		fmt.Fprintf(&out, `---
apiVersion: v1
kind: Service
metadata: {name: service%d, namespace: bench}
spec: {selector: {app: app%d}, ports: [{port: %d}]}
`, i, i%deployments, servicePort)
	}
	return out.String()
}

// write renames a manifest into place.
func (a *agent) write(name, text string) error {
	if err := os.WriteFile(a.path(name), []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(a.path(name), a.path("manifests", name+".yaml"))
}

// command runs a nodelet command against the agent.
func (a *agent) command(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, a.args[0], append(args, "--run-dir", a.path("run"))...)
	cmd.Stderr = os.Stderr
	return cmd.Output()
}

// clear removes all manifests, and returns the time of the first removal.
func (a *agent) clear() (time.Time, error) {
	files, err := filepath.Glob(a.path("manifests", "*.yaml"))
	if err != nil {
		return time.Time{}, err
	}
	began := time.Now()
	for _, f := range files {
		if err := os.Remove(f); err != nil {
			return began, err
		}
	}
	return began, nil
}

// await polls a condition. A long interval keeps the polling from distorting the measurement.
func (a *agent) await(ctx context.Context, interval time.Duration, condition func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, readyWait)
	defer cancel()
	for {
		ok, err := condition()
		if ok || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the pods of %s did not reach the expected state: %w; see %s", a.subject, ctx.Err(), a.path("log"))
		case <-time.After(interval):
		}
	}
}
