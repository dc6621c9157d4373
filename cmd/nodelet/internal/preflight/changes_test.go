package preflight

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// edited carries the changes of results out on texts, as setup does on files.
func edited(m Machine, results []Result) (files map[string]string, images []string, err error) {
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
			text, fault := c.Edit(text)
			if fault != nil {
				err = errors.Join(err, fault)
				continue
			}
			files[c.File] = text
		}
	}
	return files, images, err
}

const containerdToml = "/etc/containerd/config.toml"

// bare is a machine as the packages leave it: plug-ins where Debian has them, and no network.
func bare(config string) files {
	f := well()
	for _, name := range []string{"loopback", "bridge", "host-local", "portmap"} {
		delete(f, "/opt/cni/bin/"+name)
		f["/usr/lib/cni/"+name] = "program"
	}
	return f.with(files{"/etc/cni/net.d/10-bridge.conflist": "", containerdToml: config})
}

// cgroupfs makes a runtime that manages control groups by itself.
func (f *fakeRuntime) cgroupfs() *fakeRuntime {
	if f.driver != nil {
		driver := runtimeapi.CgroupDriver_CGROUPFS
		f.driver = &driver
	}
	f.info["config"] = strings.ReplaceAll(f.info["config"], `"SystemdCgroup":true`, `"SystemdCgroup":false`)
	return f
}

// TestContainerdChanges: the configuration of each containerd gets what it lacks, and keeps the rest.
func TestContainerdChanges(t *testing.T) {
	const runc = "runtimes.runc]\n  runtime_type = 'io.containerd.runc.v2'\n"
	v2, v3 := `[plugins."io.containerd.grpc.v1.cri".`, `[plugins."io.containerd.cri.v1.runtime".`
	for name, c := range map[string]struct {
		config  string
		runtime *fakeRuntime
		want    string
		err     string
	}{
		"1.6 without a file": {
			"", newRuntime().old().cgroupfs(),
			"version = 2\n\n" + v2 + "containerd." + runc + "\n" + v2 + "containerd.runtimes.runc.options]\n  SystemdCgroup = true\n\n" + v2 + "cni]\n  bin_dir = '/usr/lib/cni'\n", "",
		},
		"2.4 without a file": {
			"", newRuntime().cgroupfs(),
			"version = 3\n\n" + v3 + "containerd." + runc + "\n" + v3 + "containerd.runtimes.runc.options]\n  SystemdCgroup = true\n\n" + v3 + "cni]\n  bin_dirs = ['/usr/lib/cni']\n", "",
		},
		"2.4 with the file of an older one": {
			"version = 2\n# mine\n" + v2 + "cni]\nbin_dir = '/opt/cni/bin' # theirs\n", newRuntime(),
			"version = 2\n# mine\n" + v2 + "cni]\nbin_dir = '/usr/lib/cni' # theirs\n", "",
		},
		"a file of version 1": {"[plugins.cri]\n", newRuntime(), "", "it has version 1: convert it to version 2 by hand, or remove it to begin with the defaults"},
		"a broken file":       {"x", newRuntime(), "", "it is not valid: toml: expected '=' after key"},
	} {
		t.Run(name, func(t *testing.T) {
			m := bare(c.config).machine(t)
			m.Runtime = func(string, string) (Runtime, error) { return c.runtime, nil }
			files, _, err := edited(m, Run(t.Context(), m, settings()))
			if c.err != "" {
				require.EqualError(t, err, c.err)
				return
			}
			require.NoError(t, err)
			require.Equal(t, c.want, files[containerdToml])
		})
	}
}

// TestOtherChanges: what else is mended, and what is not.
func TestOtherChanges(t *testing.T) {
	m := bare("disabled_plugins = [\"cri\"]\n\n#[grpc]\n").machine(t)
	r := newRuntime()
	r.fails = map[string]error{"Version": status.Error(codes.Unimplemented, "unknown service runtime.v1.RuntimeService")}
	m.Runtime = func(string, string) (Runtime, error) { return r, nil }
	files, _, err := edited(m, Run(t.Context(), m, settings()))
	require.NoError(t, err)
	require.Equal(t, map[string]string{containerdToml: "disabled_plugins = []\n\n#[grpc]\n"}, files, "a containerd that comes with Docker")

	plain := bare("").machine(t)
	files, _, err = edited(plain, Run(t.Context(), plain, settings()))
	require.NoError(t, err)
	require.NotContains(t, files["/etc/cni/net.d/10-nodelet.conflist"], "firewall")
	docker := bare("").with(map[string]string{"/sys/class/net/docker0/": " ", "/usr/lib/cni/firewall": "program"}).machine(t)
	files, _, err = edited(docker, Run(t.Context(), docker, settings()))
	require.NoError(t, err)
	require.Contains(t, files["/etc/cni/net.d/10-nodelet.conflist"], `"type": "firewall"`)

	m = well().machine(t)
	r = newRuntime()
	r.images = nil
	m.Runtime = func(string, string) (Runtime, error) { return r, nil }
	files, images, err := edited(m, Run(t.Context(), m, settings()))
	require.NoError(t, err)
	require.Empty(t, files)
	require.Equal(t, []string{"registry.k8s.io/pause:3.10"}, images)

	r.version.RuntimeName = "cri-o"
	r.info["config"] = infoV1
	_, images, err = edited(m, Run(t.Context(), m, settings()))
	require.NoError(t, err)
	require.Empty(t, images, "setup knows how to change containerd")

	r = newRuntime().cgroupfs()
	r.sandboxes = []*runtimeapi.PodSandbox{{Id: "a"}}
	results := Run(t.Context(), m, settings())
	files, _, err = edited(m, results)
	require.NoError(t, err)
	require.Empty(t, files, "the groups of pods do not move")
	require.Contains(t, strings.Join(problems(results), "\n"), "| end the pods first: nodelet drain; then run nodelet setup, or set SystemdCgroup = true")

	r.sandboxes[0].Metadata = &runtimeapi.PodSandboxMetadata{Namespace: "default", Name: "web"}
	require.Equal(t, []string{"default/web"}, Running(t.Context(), m, settings()))
	r.sandboxes[0].State = runtimeapi.PodSandboxState_SANDBOX_NOTREADY
	files, _, err = edited(m, Run(t.Context(), m, settings()))
	require.NoError(t, err)
	require.Contains(t, files[containerdToml], "SystemdCgroup = true", "a pod that has ended is in no group")
	r.fails = map[string]error{"Sandboxes": errTest}
	require.Empty(t, Running(t.Context(), m, settings()))
}

// TestPodSubnet: the network of the pods has addresses that the machine reaches in no other way.
func TestPodSubnet(t *testing.T) {
	const heading = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n"
	route := func(device, to, mask string) string {
		return device + "\t" + to + "\t00000000\t0001\t0\t0\t0\t" + mask + "\t0\t0\t0\n"
	}
	for name, c := range map[string]struct{ routes, want string }{
		"none":                     {"", "10.87.0.0/24"},
		"a default one":            {heading + route("eth0", "00000000", "00000000"), "10.87.0.0/24"},
		"a default one in halves":  {heading + route("tun0", "00000000", "00000080") + route("tun0", "00000080", "00000080"), "10.87.0.0/24"},
		"the first":                {heading + route("eth0", "0000570A", "0000FFFF"), "10.88.0.0/24"},
		"a host in the first":      {heading + route("eth0", "0500570A", "FFFFFFFF"), "10.88.0.0/24"},
		"all of 10.0.0.0/8":        {heading + route("tun0", "0000000A", "000000FF"), "172.31.87.0/24"},
		"all but 192.168.0.0/16":   {heading + route("tun0", "0000000A", "000000FF") + route("tun1", "000010AC", "0000F0FF"), "192.168.87.0/24"},
		"the bridge of an old one": {heading + route("nodelet0", "0000590A", "00FFFFFF"), "10.89.0.0/24"},
		"all":                      {heading + route("a", "0000000A", "000000FF") + route("a", "000010AC", "0000F0FF") + route("a", "0000A8C0", "0000FFFF"), ""},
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
