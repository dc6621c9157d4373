package main

import (
	"bufio"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

func TestRealDemoAsRoot(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	a := rootAccount(t)
	startOtherContainerd(t)
	const listShared = "ls /run/containerd/s /var/lib/cni/results; ip -o link | cut -d : -f 2; ip -4 route show table all; nft list tables"
	before := a.run(listShared)
	require.Regexp(t, `(?s)/run/containerd/s:\n[0-9a-f]{64}\n.*results:\n\S`, before, "the other containerd has files in both directories")
	output := a.useDemo(func() { require.Equal(t, before, a.run(listShared)) })
	require.NotContains(t, output, "SIMULATED")
}

func TestRealDemoWithoutRoot(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	a := ordinaryAccount(t)
	output := a.useDemo(func() {})
	start, _, _ := strings.Cut(output, "\n$ ")
	require.Contains(t, start, "the containers are SIMULATED")
	require.Regexp(t, `The containers were SIMULATED.*sudo make demo\n$`, output)
}

// startOtherContainerd starts a containerd with one pod, whose files the demo must leave alone.
func startOtherContainerd(t *testing.T) {
	t.Helper()
	conn, err := testenv.ForTest(t, testenv.Debian).Dial()
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	_, err = runtimeapi.NewRuntimeServiceClient(conn).RunPodSandbox(t.Context(), &runtimeapi.RunPodSandboxRequest{
		Config: &runtimeapi.PodSandboxConfig{Metadata: &runtimeapi.PodSandboxMetadata{Name: "other", Namespace: "default", Uid: "other"}},
	})
	require.NoError(t, err)
}

// useDemo takes a demo through a killed tour, a complete tour, the user's own commands, its removal and an interrupted tour. It
// calls requireRestored whenever the demo should be gone, and returns the output of the complete tour.
func (a *account) useDemo(requireRestored func()) string {
	t := a.t
	t.Helper()
	a.env = append(a.env, "CONTAINER_RUNTIME_ENDPOINT=unix://"+a.dir+"/another.sock") // crictl's variable must not redirect anything
	t.Cleanup(func() { a.run(a.makeLine("demo-down")) })
	requireRemoved := func() {
		t.Helper()
		require.NoDirExists(t, a.dir)
		require.Empty(t, processesNaming(t, a.dir))
		requireRestored()
	}
	require.Contains(t, a.run(a.makeLine("demo-down")), "there is no demo")

	a.signalTour(syscall.SIGKILL)
	require.NotEmpty(t, processesNaming(t, a.dir))
	began := time.Now()
	output := a.run(a.makeLine("demo"))
	t.Logf("make demo took %s:\n%s", time.Since(began).Round(time.Second), output)
	require.Contains(t, output, "==> stopping nodelet", "a second tour starts afresh")
	require.Regexp(t, `failed: RolledBack\n  serving  .*\n  failed   `, output)
	require.Contains(t, output, "The tour has passed")
	a.useExportLine(regexp.MustCompile(`(?m)^export .*`).FindString(output))

	a.run("mkdir " + a.dir + ".built; cp -al " + a.dir + "/bin " + a.dir + "/" + marker + " " + a.dir + ".built") // saves linking again
	a.run(a.makeLine("demo-down"))
	requireRemoved()

	require.NoError(t, os.Rename(a.dir+".built", a.dir))
	require.Contains(t, a.signalTour(syscall.SIGINT), "demo: interrupted")
	requireRemoved()
	return output
}

// signalTour signals make demo and its children when the first pods are running, and returns the output.
func (a *account) signalTour(signal syscall.Signal) string {
	a.t.Helper()
	cmd := a.command(a.makeLine("demo"))
	pipe, err := cmd.StdoutPipe()
	require.NoError(a.t, err)
	cmd.Stderr = cmd.Stdout
	require.NoError(a.t, cmd.Start())
	var output strings.Builder
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		output.WriteString(lines.Text() + "\n")
		if strings.HasPrefix(lines.Text(), "==> 2/5") {
			require.NoError(a.t, syscall.Kill(-cmd.Process.Pid, signal))
		}
	}
	require.Error(a.t, cmd.Wait(), output.String())
	require.Contains(a.t, output.String(), "==> 2/5")
	return output.String()
}

const ownManifest = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: notes}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: own}
spec: {selector: {app: own}, ports: [{port: 18080}]}
---
apiVersion: v1
kind: Pod
metadata: {name: own, labels: {app: own}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: main, image: "busybox:1.37", command: [sleep, infinity], volumeMounts: [{name: notes, mountPath: /notes}]}
  volumes: [{name: notes, persistentVolumeClaim: {claimName: notes}}]
`

// useExportLine runs each kind of command after the line that the demo has printed.
func (a *account) useExportLine(export string) {
	t := a.t
	t.Helper()
	require.NotEmpty(t, export)
	manifest := filepath.Join(filepath.Dir(a.dir), "own.yaml")
	require.NoError(t, os.WriteFile(manifest, []byte(ownManifest), 0o644))
	for _, step := range []struct{ command, want string }{
		{"nodelet apply --wait -f " + manifest, "pod/own Ready"},
		{"ls " + a.dir + "/manifests", "own.yaml"},
		{"nodelet exec own -- sh -c 'echo kept > /notes/file'; grep -r kept " + a.dir + "/root/claims", "file:kept"},
		{"nodelet claims", "notes"},
		{"nodelet status", "web-2"},
		{"nodelet logs web-1 -c monitor", "monitor 2 sees"},
		{"nodelet rollout status deployment/web", "successfully rolled out"},
		{"nodelet images", `demo.local/web +2 .* no +\S*web-0`},
		{"nodelet images pin demo.local/web:1; nodelet images", `demo.local/web +1 .* yes`},
		{"nodelet images unpin demo.local/web:1; nodelet images rm --force demo.local/web:1", "removed"},
		{"nodelet images | grep -c demo.local/web", "^2\n$"},
		{"nodelet delete pod own", "pod/own deleted"}, // its shim's socket must not remain either
	} {
		require.Regexp(t, step.want, a.run(export+"\n"+step.command), step.command)
	}
	for _, pattern := range []string{"/etc/nodelet/*", "/var/lib/nodelet/*", "/run/nodelet", "/var/log/pods/*"} {
		touched, err := filepath.Glob(pattern)
		require.NoError(t, err)
		require.Empty(t, touched)
	}
}

// processesNaming returns the command lines that contain a path.
func processesNaming(t *testing.T, path string) (found []string) {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	require.NoError(t, err)
	for _, file := range files {
		if line, _ := os.ReadFile(file); strings.Contains(string(line), path) {
			found = append(found, string(line))
		}
	}
	return found
}
