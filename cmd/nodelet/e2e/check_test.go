package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// runCheck runs nodelet check, requires the exit code, and returns the results by name.
func (n *node) runCheck(code int) map[string]preflight.Result {
	n.t.Helper()
	cmd := n.command("check", "-o", "json", "--config", n.config(), "--root-dir", filepath.Join(n.dir, "root"),
		"--pod-logs-dir", filepath.Join(n.dir, "logs"), "--runtime-endpoint", n.endpoint)
	out, err := cmd.Output()
	if code == 0 {
		require.NoError(n.t, err, string(out))
	}
	require.Equal(n.t, code, cmd.ProcessState.ExitCode(), string(out))
	var list []preflight.Result
	require.NoError(n.t, json.Unmarshal(out, &list))
	results := map[string]preflight.Result{}
	for _, r := range list {
		require.NotContains(n.t, results, r.Name, "duplicate check")
		require.Equal(n.t, r.Status == preflight.OK, r.Fix == "", "%s: %s", r.Name, r.Message)
		results[r.Name] = r
	}
	return results
}

// failedChecks returns the message and the fix of each failed check.
func failedChecks(results map[string]preflight.Result) map[string]string {
	out := map[string]string{}
	for name, r := range results {
		if r.Status == preflight.Fail {
			out[name] = r.Message + " | fix: " + r.Fix
		}
	}
	return out
}

// TestRealCheck runs nodelet check against a healthy containerd, and then against common misconfigurations. Which
// cgroup driver passes depends on whether the test host runs systemd.
func TestRealCheck(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		toml, cni := filepath.Join(c.Dir(), "config.toml"), filepath.Dir(c.CNIConfig())
		_, err := os.Stat("/run/systemd/system")
		systemd := err == nil

		t.Run("healthy", func(t *testing.T) {
			code := 0
			if systemd {
				code = 1
			}
			got := n.runCheck(code)
			require.Subset(t, map[string]string{"cgroup driver": ""}, keys(failedChecks(got)))
			for name, want := range map[string]string{
				"config":         n.config(),
				"root":           "running as uid 0",
				"forwarding":     "net.ipv4.ip_forward is 1",
				"root directory": filepath.Join(n.dir, "root") + ", not used by an agent yet",
				"runtime socket": c.Address(),
				"runtime status": "ready",
				"sandbox image":  testenv.PauseImage,
				"cni config":     "network " + cniNetworkName(t, c) + " from " + c.CNIConfig(),
				"cni plugins":    "bridge, host-local, loopback, portmap in /usr/lib/cni",
				"network":        "ready",
				"trial pod":      "a sandbox starts on the pod network",
				"other agents":   "none on this runtime",
			} {
				require.Equal(t, preflight.Result{Name: name, Status: preflight.OK, Message: want}, got[name])
			}
			if c.Flavor() == testenv.V2 {
				require.Equal(t, "containerd 2.4.4+unknown, CRI v1", got["runtime"].Message)
				require.Equal(t, "from CRI", got["events"].Message)
			} else {
				require.Regexp(t, `^containerd 1\.6\.\S+, CRI v1; containerd 1\.6 has had no upstream fixes since August 2025$`, got["runtime"].Message)
				require.Equal(t, "from containerd's own API; CRI events need 1.7", got["events"].Message)
			}
			require.Contains(t, got["cgroup driver"].Message, "containerd uses cgroupfs (SystemdCgroup = false in "+toml+"), ")
			require.Regexp(t, regexp.MustCompile(`^[0-9.]+ [GTM]iB of [0-9.]+ [GTM]iB free.* on / for `+n.dir+`/root, `+n.dir+`/logs, `+c.Dir()+`/root$`), got["disk"].Message)
			require.Equal(t, preflight.OK, got["pod traffic"].Status, got["pod traffic"].Message)
			require.Empty(t, strings.Fields(ctr(t, c, "containers", "ls", "-q")), "no trial sandbox remains")
			entries, err := os.ReadDir(n.dir)
			require.NoError(t, err)
			require.Len(t, entries, 3, "check must create nothing beside config.yaml, manifests and out")
		})
		t.Run("text output", func(t *testing.T) {
			out, _ := n.command("check", "--config", n.config(), "--runtime-endpoint", n.endpoint).Output() // the exit code is checked above
			require.Regexp(t, `(?m)^ok    root            running as uid 0$`, string(out))
			require.Regexp(t, `(?m)^ok    runtime socket  `+c.Address()+`$`, string(out))
			require.Regexp(t, `\n\n[12][0-9] checks: [0-9]+ ok, [0-9] warn, [01] fail\n$`, string(out))
		})
		t.Run("systemd driver", func(t *testing.T) {
			require.NoError(t, c.Reconfigure(t.Context(), testenv.Settings{SystemdCgroup: true}))
			if systemd {
				require.Equal(t, preflight.OK, n.runCheck(0)["cgroup driver"].Status)
				return
			}
			section := map[testenv.Flavor]string{testenv.Debian: `plugins."io.containerd.grpc.v1.cri"`, testenv.V2: `plugins."io.containerd.cri.v1.runtime"`}[c.Flavor()]
			require.Equal(t, map[string]string{
				"cgroup driver": "containerd uses systemd (SystemdCgroup = true in " + toml + "), but the init system is " + initName(t) + " (/proc/1/comm): no container can start" +
					" | fix: set SystemdCgroup = false in " + toml + " under [" + section + ".containerd.runtimes.runc.options], then: systemctl restart containerd",
			}, failedChecks(n.runCheck(1)))
		})
		t.Run("no CRI", func(t *testing.T) {
			require.NoError(t, c.Reconfigure(t.Context(), testenv.Settings{DisableCRI: true}))
			require.Equal(t, map[string]string{
				"runtime": "containerd is running but has no CRI service | fix: remove cri from disabled_plugins in " + toml +
					", then: systemctl restart containerd; if it is not listed, journalctl -u containerd shows the cause",
			}, failedChecks(n.runCheck(1)))
			require.NoError(t, c.Reconfigure(t.Context(), testenv.Settings{}))
		})
		t.Run("no network configuration", func(t *testing.T) {
			backup := filepath.Join(c.Dir(), "aside")
			require.NoError(t, os.Rename(c.CNIConfig(), backup))
			got := failedChecks(n.runCheck(1))
			delete(got, "cgroup driver")
			require.Equal(t, map[string]string{
				"cni config": "no network configuration in " + cni + " | fix: write one: " + cni + "/10-bridge.conflist with the plugins bridge and portmap, or install a network add-on",
			}, got)
			require.NoError(t, os.WriteFile(c.CNIConfig(), []byte("{\n  \"plugins\": [}"), 0o600))
			got = failedChecks(n.runCheck(1))
			require.Contains(t, got["cni config"], "cannot use "+c.CNIConfig()+":2:15: invalid character '}' looking for beginning of value | fix: ")
			require.NoError(t, os.Rename(backup, c.CNIConfig()))
			require.NoError(t, c.Restart(t.Context()))
		})
		t.Run("no sandbox image", func(t *testing.T) {
			ctr(t, c, "images", "rm", "--sync", testenv.PauseImage)
			n.eventually("the image is reported missing", func() bool { return n.checkResults()["sandbox image"].Status == preflight.Warn })
			want := testenv.PauseImage + " is not on this machine: the first pod pulls it, or fails where there is no network"
			require.Equal(t, want, n.checkResults()["sandbox image"].Message)
			require.Contains(t, failedChecks(n.runCheck(1))["trial pod"], "the sandbox image is missing")
		})
		t.Run("running agent", func(t *testing.T) {
			n.start()
			n.eventually("the agent responds", func() bool { return n.pods() != nil })
			require.Equal(t, preflight.Result{
				Name: "root directory", Status: preflight.OK,
				Message: fmt.Sprintf("%s/root, in use by the running agent (pid %d)", n.dir, n.process.Process.Pid),
			}, n.checkResults()["root directory"])
			require.Equal(t, "none on this runtime", n.checkResults()["other agents"].Message, "the node's own agent does not count")

			second := newNode(t, bin, c.Endpoint())
			got := second.checkResults()["other agents"]
			require.Equal(t, preflight.Fail, got.Status)
			require.Equal(t, fmt.Sprintf("another nodelet (pid %d) uses the same runtime with another root directory: they will adopt each other's pods", n.process.Process.Pid), got.Message)
			n.stop()
			require.Equal(t, filepath.Join(n.dir, "root")+", not in use", n.checkResults()["root directory"].Message)
		})
		t.Run("runtime is down", func(t *testing.T) {
			require.NoError(t, c.Kill9(t.Context()))
			require.Equal(t, map[string]string{
				"runtime socket": "nothing is listening on " + c.Address() + " | fix: start the runtime: systemctl start containerd; to see why it stopped: journalctl -u containerd -n 20",
			}, failedChecks(n.runCheck(1)))
			require.NoError(t, os.Remove(c.Address()))
			require.Equal(t, map[string]string{
				"runtime socket": "no socket at " + c.Address() + " | fix: start the runtime: systemctl start containerd; or name its socket with --runtime-endpoint",
			}, failedChecks(n.runCheck(1)))
			require.NoError(t, c.Restart(t.Context()))
		})
	})
}

// checkResults runs nodelet check and ignores the exit code, which depends on the test host.
func (n *node) checkResults() map[string]preflight.Result {
	n.t.Helper()
	out, _ := n.command("check", "-o", "json", "--config", n.config(), "--root-dir", filepath.Join(n.dir, "root"), "--runtime-endpoint", n.endpoint).Output()
	var list []preflight.Result
	require.NoError(n.t, json.Unmarshal(out, &list), string(out))
	results := map[string]preflight.Result{}
	for _, r := range list {
		results[r.Name] = r
	}
	return results
}

func keys(m map[string]string) map[string]string {
	out := map[string]string{}
	for name := range m {
		out[name] = ""
	}
	return out
}

// cniNetworkName returns the name of the test environment's network.
func cniNetworkName(t *testing.T, c *testenv.Containerd) string {
	t.Helper()
	text, err := os.ReadFile(c.CNIConfig())
	require.NoError(t, err)
	var conf struct{ Name string }
	require.NoError(t, json.Unmarshal(text, &conf))
	return conf.Name
}

func initName(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("/proc/1/comm")
	require.NoError(t, err)
	return strings.TrimSpace(string(text))
}
