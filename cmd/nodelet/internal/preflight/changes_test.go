package preflight

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// applyChanges applies the changes of the results in memory.
func applyChanges(m Machine, results []Result) (files map[string]string, images []string, err error) {
	files = map[string]string{}
	for _, r := range results {
		for _, c := range r.Changes {
			if c.Image != "" {
				images = append(images, c.Image)
				continue
			}
			text, seen := files[c.File]
			if !seen {
				raw, _ := os.ReadFile(m.path(c.File))
				text = string(raw)
			}
			text, editErr := c.Edit(text)
			if editErr != nil {
				err = errors.Join(err, editErr)
				continue
			}
			files[c.File] = text
		}
	}
	return files, images, err
}

// withoutRegistries drops the result whose change every host needs at first. TestRegistriesCheck covers it.
func withoutRegistries(results []Result) []Result {
	return slices.DeleteFunc(results, func(r Result) bool { return r.Name == "registries" })
}

const containerdToml = "/etc/containerd/config.toml"

// freshHost is a fresh Debian installation: CNI plugins in /usr/lib/cni, and no network configuration.
func freshHost(config string) files {
	f := healthyHost()
	for _, name := range []string{"loopback", "bridge", "host-local", "portmap"} {
		delete(f, "/opt/cni/bin/"+name)
		f["/usr/lib/cni/"+name] = "program"
	}
	return f.with(files{"/etc/cni/net.d/10-bridge.conflist": "", containerdToml: config})
}

// cgroupfs switches the runtime to the cgroupfs driver.
func (f *fakeRuntime) cgroupfs() *fakeRuntime {
	if f.driver != nil {
		driver := runtimeapi.CgroupDriver_CGROUPFS
		f.driver = &driver
	}
	f.info["config"] = strings.ReplaceAll(f.info["config"], `"SystemdCgroup":true`, `"SystemdCgroup":false`)
	return f
}

// Edits add the missing settings for each containerd version and preserve the rest of the file.
func TestContainerdChanges(t *testing.T) {
	const runc = "runtimes.runc]\n  runtime_type = 'io.containerd.runc.v2'\n"
	v2, v3 := `[plugins."io.containerd.grpc.v1.cri".`, `[plugins."io.containerd.cri.v1.runtime".`
	shortName := func(name string) string {
		return `the file has format version 1 and the short plugin name "` + name + `": in disabled_plugins and required_plugins, ` +
			"write each name as TYPE.ID from ctr plugins ls, and add version = 2 as the first line"
	}
	for name, c := range map[string]struct {
		config  string
		runtime *fakeRuntime
		want    string
		err     string
	}{
		"1.6 without a file": {
			"", newRuntime().asContainerd16().cgroupfs(),
			"version = 2\n\n" + v2 + "containerd." + runc + "\n" + v2 + "containerd.runtimes.runc.options]\n  SystemdCgroup = true\n\n" + v2 + "cni]\n  bin_dir = '/usr/lib/cni'\n", "",
		},
		"2.4 without a file": {
			"", newRuntime().cgroupfs(),
			"version = 3\n\n" + v3 + "containerd." + runc + "\n" + v3 + "containerd.runtimes.runc.options]\n  SystemdCgroup = true\n\n" + v3 + "cni]\n  bin_dirs = ['/usr/lib/cni']\n", "",
		},
		"2.4 with a version 2 file": {
			"version = 2\n# mine\n" + v2 + "cni]\nbin_dir = '/opt/cni/bin' # theirs\n", newRuntime(),
			"version = 2\n# mine\n" + v2 + "cni]\nbin_dir = '/usr/lib/cni' # theirs\n", "",
		},
		"a file of version 1":             {"[plugins.cri]\n", newRuntime(), "", "the file has format version 1: convert it to version 2, or remove it to use the defaults"},
		"short name of a disabled plugin": {`disabled_plugins = ["io.containerd.internal.v1.opt", "zfs"]`, newRuntime(), "", shortName("zfs")},
		"short name of a required plugin": {"version = 1\nrequired_plugins = ['cri']\n", newRuntime(), "", shortName("cri")},
		"incomplete name for 1.6":         {`disabled_plugins = ["io.containerd.zfs"]`, newRuntime().asContainerd16(), "", shortName("io.containerd.zfs")},
		"full names without a version": {
			"disabled_plugins = ['io.containerd.snapshotter.v1.zfs']\n", newRuntime(),
			"version = 3\ndisabled_plugins = ['io.containerd.snapshotter.v1.zfs']\n\n" + v3 + "cni]\n  bin_dirs = ['/usr/lib/cni']\n", "",
		},
		"a broken file": {"x", newRuntime(), "", "invalid TOML: toml: expected '=' after key"},
	} {
		t.Run(name, func(t *testing.T) {
			m := freshHost(c.config).machine(t)
			m.Runtime = func(string, string) (Runtime, error) { return c.runtime, nil }
			files, _, err := applyChanges(m, withoutRegistries(Run(t.Context(), m, defaultConfig())))
			if c.err != "" {
				require.EqualError(t, err, c.err)
				return
			}
			require.NoError(t, err)
			require.Equal(t, c.want, files[containerdToml])
		})
	}
}

func TestOtherChanges(t *testing.T) {
	m := freshHost("disabled_plugins = [\"cri\"]\n\n#[grpc]\n").machine(t)
	r := newRuntime()
	r.fails = map[string]error{"Version": status.Error(codes.Unimplemented, "unknown service runtime.v1.RuntimeService")}
	m.Runtime = func(string, string) (Runtime, error) { return r, nil }
	files, _, err := applyChanges(m, Run(t.Context(), m, defaultConfig()))
	require.NoError(t, err)
	require.Equal(t, map[string]string{containerdToml: "disabled_plugins = []\n\n#[grpc]\n"}, files, "CRI is enabled in the configuration of Docker's containerd package")

	m = healthyHost().machine(t)
	r = newRuntime()
	r.images = nil
	m.Runtime = func(string, string) (Runtime, error) { return r, nil }
	files, images, err := applyChanges(m, withoutRegistries(Run(t.Context(), m, defaultConfig())))
	require.NoError(t, err)
	require.Empty(t, files)
	require.Equal(t, []string{"registry.k8s.io/pause:3.10"}, images)

	r.version.RuntimeName = "cri-o"
	r.info["config"] = infoV1
	_, images, err = applyChanges(m, Run(t.Context(), m, defaultConfig()))
	require.NoError(t, err)
	require.Empty(t, images, "images are proposed only for containerd")

	r = newRuntime().cgroupfs()
	r.sandboxes = []*runtimeapi.PodSandbox{{Id: "a"}}
	results := withoutRegistries(Run(t.Context(), m, defaultConfig()))
	files, _, err = applyChanges(m, results)
	require.NoError(t, err)
	require.Empty(t, files, "the driver must not change while pods run")
	require.Contains(t, strings.Join(problems(results), "\n"), "| stop the pods first: nodelet drain; then run nodelet setup, or set SystemdCgroup = true")

	r.sandboxes[0].Metadata = &runtimeapi.PodSandboxMetadata{Namespace: "default", Name: "web"}
	require.Equal(t, []string{"default/web"}, RunningPods(t.Context(), m, defaultConfig()))
	r.sandboxes[0].State = runtimeapi.PodSandboxState_SANDBOX_NOTREADY
	files, _, err = applyChanges(m, Run(t.Context(), m, defaultConfig()))
	require.NoError(t, err)
	require.Contains(t, files[containerdToml], "SystemdCgroup = true", "a stopped pod has no cgroup")
	r.fails = map[string]error{"Sandboxes": errTest}
	require.Empty(t, RunningPods(t.Context(), m, defaultConfig()))
}

// The pod subnet must not overlap an existing route.
func TestPodSubnet(t *testing.T) {
	const heading = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n"
	route := func(device, to, mask string) string {
		return device + "\t" + to + "\t00000000\t0001\t0\t0\t0\t" + mask + "\t0\t0\t0\n"
	}
	for name, c := range map[string]struct{ routes, want string }{
		"no routes":                         {"", "10.87.0.0/24"},
		"default route":                     {heading + route("eth0", "00000000", "00000000"), "10.87.0.0/24"},
		"split default route":               {heading + route("tun0", "00000000", "00000080") + route("tun0", "00000080", "00000080"), "10.87.0.0/24"},
		"first candidate taken":             {heading + route("eth0", "0000570A", "0000FFFF"), "10.88.0.0/24"},
		"host route in the first candidate": {heading + route("eth0", "0500570A", "FFFFFFFF"), "10.88.0.0/24"},
		"all of 10.0.0.0/8":                 {heading + route("tun0", "0000000A", "000000FF"), "172.31.87.0/24"},
		"all but 192.168.0.0/16":            {heading + route("tun0", "0000000A", "000000FF") + route("tun1", "000010AC", "0000F0FF"), "192.168.87.0/24"},
		"existing bridge":                   {heading + route("nodelet0", "0000590A", "00FFFFFF"), "10.89.0.0/24"},
		"all private ranges":                {heading + route("a", "0000000A", "000000FF") + route("a", "000010AC", "0000F0FF") + route("a", "0000A8C0", "0000FFFF"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			m := files{"/proc/net/route": c.routes + " "}.machine(t)
			subnet, free := podSubnet(m)
			require.Equal(t, c.want != "", free)
			if free {
				require.Equal(t, c.want, subnet.String())
			}
		})
	}
}

func TestNewNetworkBesideDockerGetsTheForwardUnit(t *testing.T) {
	const docker, ufw, systemd = "/sys/class/net/docker0/", "/etc/ufw/", "/run/systemd/system/"
	for name, c := range map[string]struct {
		dirs           []string
		hasUnit, warns bool
	}{
		"no Docker":      {dirs: []string{systemd, ufw}},
		"no systemd":     {dirs: []string{docker}},
		"Docker":         {dirs: []string{systemd, docker}, hasUnit: true},
		"Docker and ufw": {dirs: []string{systemd, docker, ufw}, hasUnit: true, warns: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := Machine{Root: t.TempDir()}
			for _, dir := range c.dirs {
				require.NoError(t, os.MkdirAll(m.path(dir), 0o755))
			}
			result, _ := checkCNIConfig(m, "/etc/cni/net.d")
			files, _, err := applyChanges(m, []Result{result})
			require.NoError(t, err)
			require.Contains(t, files["/etc/cni/net.d/10-nodelet.conflist"], `"type": "bridge"`)
			require.NotContains(t, files["/etc/cni/net.d/10-nodelet.conflist"], "firewall")
			require.Equal(t, c.hasUnit, strings.Contains(files[forwardUnit], "iptables -w -A NODELET-FORWARD -i nodelet0 -j ACCEPT"))
			require.Equal(t, c.warns, result.SideEffect == ufwBypassNote)

			require.NoError(t, os.MkdirAll(m.path("/etc/cni/net.d"), 0o755))
			require.NoError(t, os.WriteFile(m.path("/etc/cni/net.d/10-old.conflist"), []byte(`{"plugins": [{"type": "firewall"}]}`), 0o600))
			result, _ = checkCNIConfig(m, "/etc/cni/net.d")
			require.Empty(t, result.Changes, "an existing network stays as it is")
		})
	}
}
