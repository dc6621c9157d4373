package preflight

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host"
)

// A healthy host passes with both a current and an old containerd.
func TestHealthyHost(t *testing.T) {
	m := healthyHost().machine(t)
	require.Equal(t, []string{
		"ok root: running as uid 0",
		"ok kernel: 6.1.0-18-amd64",
		"ok clock: 2026-06-01 12:00:00 UTC, synchronized",
		"ok cgroup: version 2 with cpu, memory, pids",
		"ok forwarding: net.ipv4.ip_forward is 1",
		"ok services: /usr/sbin/nft is installed",
		"ok root directory: /var/lib/nodelet, not used by an agent yet",
		"ok runtime socket: /run/containerd/containerd.sock",
		"ok runtime: containerd 2.4.2, CRI v1",
		"ok runtime status: ready",
		"ok cgroup driver: containerd uses systemd (SystemdCgroup = true in /etc/containerd/config.toml), and the init system is systemd",
		"ok sandbox image: registry.k8s.io/pause:3.10",
		"ok registries: no settings; after nodelet setup, containerd reads them from /etc/containerd/certs.d",
		"ok cni config: network pods from /etc/cni/net.d/10-bridge.conflist",
		"ok cni plugins: bridge, host-local, loopback, portmap in /opt/cni/bin",
		"ok network: ready",
		"ok events: from CRI",
		"ok shutdown: systemd-logind waits 5s for pods; nodelet run raises this to the 32s that they need",
		"ok disk: 60.0 GiB of 100.0 GiB free on / for /var/lib/nodelet, /var/log/pods, /var/lib/containerd",
		"ok other agents: none on this runtime",
	}, lines(Run(t.Context(), m, defaultConfig())...))

	m.Runtime = func(string, string) (Runtime, error) { return newRuntime().asContainerd16(), nil }
	results := lines(Run(t.Context(), m, defaultConfig())...)
	require.Contains(t, results, "ok sandbox image: registry.k8s.io/pause:3.8")
	require.Contains(t, results, "ok events: from containerd's own API; CRI events need 1.7")
	require.Contains(t, results, "ok cgroup driver: containerd uses systemd (SystemdCgroup = true in /etc/containerd/config.toml), and the init system is systemd")

	m = healthyHost().machine(t)
	m.Config = func(context.Context, int, string) string { return "" }
	require.Equal(t, []string{"warn sandbox image: containerd does not report which one it uses | check that the pause image is present, or that the runtime can pull it: crictl images"},
		problems(Run(t.Context(), m, defaultConfig())))

	require.Len(t, Run(t.Context(), m, nil), 5, "without a configuration only the host checks run")
}

func TestShutdownCheck(t *testing.T) {
	for name, c := range map[string]struct {
		need, delay time.Duration
		err         error
		want        string
	}{
		"disabled":         {0, 0, errors.New("x"), "ok shutdown: shutdownGracePeriod is 0s: pods are not stopped gracefully at shutdown"},
		"sufficient delay": {time.Minute, time.Minute, nil, "ok shutdown: systemd-logind waits 1m0s for pods, which need 1m0s"},
		"delay too short":  {time.Minute, time.Second, nil, "ok shutdown: systemd-logind waits 1s for pods; nodelet run raises this to the 1m0s that they need"},
		"no logind": {
			time.Minute, 0, errors.New("cannot reach the system bus: it is not there"),
			"warn shutdown: cannot reach the system bus: it is not there: pods are not stopped gracefully at shutdown | " +
				"install and start dbus and systemd-logind; without them run nodelet drain before a shutdown, and set shutdownGracePeriod to 0s",
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := Machine{Root: t.TempDir(), ShutdownDelay: func(context.Context) (time.Duration, error) { return c.delay, c.err }}
			require.Equal(t, []string{c.want}, lines(checkShutdown(t.Context(), m, c.need, false)))
		})
	}
}

func TestHostFileProblems(t *testing.T) {
	const correct = "correct the file; the runtime uses only the first file by name"
	conflist := "/etc/cni/net.d/10-bridge.conflist"
	for name, c := range map[string]struct {
		changes files
		want    []string
	}{
		"cgroup v1 under systemd": {
			files{"/proc/self/mountinfo": mountsV1, "/proc/cgroups": controllersV1},
			[]string{"warn cgroup: version 1; cgroup v1 is deprecated, and containerd will drop it by May 2029 | boot with systemd.unified_cgroup_hierarchy=1 on the kernel's command line"},
		},
		"cgroup v1, hybrid": {
			files{"/proc/self/mountinfo": mountsHybrid, "/proc/cgroups": controllersV1},
			[]string{"warn cgroup: version 1, hybrid with 2; cgroup v1 is deprecated, and containerd will drop it by May 2029 | boot with systemd.unified_cgroup_hierarchy=1 on the kernel's command line"},
		},
		"cgroup v1 without memory": {
			files{"/proc/self/mountinfo": mountsV1, "/proc/cgroups": strings.ReplaceAll(controllersV1, "679\t1", "679\t0")},
			[]string{"fail cgroup: version 1 lacks memory, so pod limits cannot be enforced | boot with cgroup_enable=memory on the kernel's command line"},
		},
		"cgroup v2 without memory": {
			files{"/sys/fs/cgroup/cgroup.controllers": "cpuset cpu io\n"},
			[]string{"fail cgroup: version 2 lacks memory, pids, so pod limits cannot be enforced | boot with cgroup_enable=memory on the kernel's command line (on a Raspberry Pi: in /boot/firmware/cmdline.txt)"},
		},
		"cgroup v2 in a container without delegation": {
			files{"/sys/fs/cgroup/cgroup.type": "domain\n", "/sys/fs/cgroup/cgroup.procs": "1\n", "/sys/fs/cgroup/cgroup.subtree_control": "cpu\n"},
			[]string{"fail cgroup: version 2, but the root cgroup (/sys/fs/cgroup) cannot delegate memory, pids while it contains processes | before starting nodelet, move the processes into a child cgroup, such as /sys/fs/cgroup/init"},
		},
		"cgroup v2 in a container with delegation": {
			files{"/sys/fs/cgroup/cgroup.type": "domain\n", "/sys/fs/cgroup/cgroup.procs": "1\n", "/sys/fs/cgroup/cgroup.subtree_control": "cpu memory pids\n"}, nil,
		},
		"cgroup v2 of a container without processes": {files{"/sys/fs/cgroup/cgroup.type": "domain\n", "/sys/fs/cgroup/cgroup.procs": "\n"}, nil},
		"read-only cgroups": {
			files{"/proc/self/mountinfo": strings.ReplaceAll(mountsV2, "/sys/fs/cgroup rw", "/sys/fs/cgroup ro")},
			[]string{"warn cgroup: version 2 is mounted read-only: pod cgroups and pod-level limits are unavailable | mount it writable; a container that nodelet runs in needs a cgroup namespace of its own, or the host's"},
		},
		"no cgroups": {
			files{"/proc/self/mountinfo": mountsNone},
			[]string{"fail cgroup: no cgroup file system is mounted on /sys/fs/cgroup | mount cgroup2 on /sys/fs/cgroup, as systemd does at boot"},
		},
		"systemd driver without systemd": {
			files{"/run/systemd/system/": "", "/proc/1/comm": "runit\n"},
			[]string{"fail cgroup driver: containerd uses systemd (SystemdCgroup = true in /etc/containerd/config.toml), but the init system is runit (/proc/1/comm): no container can start | " +
				`set SystemdCgroup = false in /etc/containerd/config.toml under [plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc.options], then: systemctl restart containerd`},
		},
		"no forwarding": {
			files{"/proc/sys/net/ipv4/ip_forward": "0\n"},
			[]string{"fail forwarding: net.ipv4.ip_forward is 0: pods cannot reach DNS or other hosts, and other hosts cannot reach published ports | " +
				"sysctl -w net.ipv4.ip_forward=1 # to keep this after a reboot, put the same setting into /etc/sysctl.d/99-nodelet.conf"},
		},
		"no nftables": {
			files{"/usr/sbin/nft": ""},
			[]string{"warn services: nft is not installed: pods cannot reach Service addresses | install nftables"},
		},
		"forwarding unknown": {
			files{"/proc/sys/net/ipv4/ip_forward": ""},
			[]string{"warn forwarding: cannot read /proc/sys/net/ipv4/ip_forward | check that IPv4 forwarding is on: sysctl net.ipv4.ip_forward"},
		},
		"no CNI config": {
			files{conflist: ""},
			[]string{"fail cni config: no network configuration in /etc/cni/net.d | write one: /etc/cni/net.d/10-bridge.conflist with the plugins bridge and portmap, or install a network add-on"},
		},
		"no CNI directory": {
			files{conflist: "", "/etc/cni/net.d/README.not-a-config": ""},
			[]string{"fail cni config: no network configuration in /etc/cni/net.d | write one: /etc/cni/net.d/10-bridge.conflist with the plugins bridge and portmap, or install a network add-on"},
		},
		"broken conflist": {
			files{conflist: "{\n  \"name\": \"pods\",\n  \"plugins\": [}\n"},
			[]string{"fail cni config: cannot use /etc/cni/net.d/10-bridge.conflist:3:15: invalid character '}' looking for beginning of value | " + correct},
		},
		"invalid JSON file sorts before a valid one": {
			files{"/etc/cni/net.d/00-first.json": "not json"},
			[]string{"fail cni config: cannot use /etc/cni/net.d/00-first.json:1:2: invalid character 'o' in literal null (expecting 'u') | " + correct},
		},
		"plugin list in a .conf file": {
			files{"/etc/cni/net.d/00-first.conf": `{"name": "n", "plugins": [{"type": "bridge"}]}`},
			[]string{"fail cni config: cannot use /etc/cni/net.d/00-first.conf: the type field is missing | " + correct},
		},
		"conflist without plugins": {
			files{conflist: `{"name": "n", "type": "bridge"}`},
			[]string{"fail cni config: cannot use /etc/cni/net.d/10-bridge.conflist: it has no plugins | " + correct},
		},
		"a plugin is missing": {
			files{"/opt/cni/bin/portmap": "", "/opt/cni/bin/loopback": "a file"},
			[]string{"fail cni plugins: loopback, portmap not found in /opt/cni/bin | install the package containernetworking-plugins, and set the CNI bin_dir to its directory in /etc/containerd/config.toml"},
		},
		"plugins in another directory": {
			files{
				"/opt/cni/bin/portmap": "", "/usr/lib/cni/portmap": "program", "/usr/lib/cni/bridge": "program",
				"/usr/lib/cni/loopback": "program", "/usr/lib/cni/host-local": "program",
			},
			[]string{"fail cni plugins: portmap not found in /opt/cni/bin | they are in /usr/lib/cni: set the CNI bin_dir to that directory in /etc/containerd/config.toml, then: systemctl restart containerd"},
		},
		"a kubelet on the same runtime": {
			files{"/proc/900/comm": "kubelet\n", "/proc/900/cmdline": "/usr/bin/kubelet\x00--container-runtime-endpoint=unix:///run/containerd/containerd.sock\x00"},
			[]string{"fail other agents: a kubelet (pid 900) uses the same runtime: it will kill nodelet's pods | stop it: systemctl disable --now kubelet"},
		},
		"a kubelet on another runtime": {
			files{"/proc/900/comm": "kubelet\n", "/proc/900/cmdline": "/usr/bin/kubelet\x00--container-runtime-endpoint\x00unix:///run/crio/crio.sock\x00"}, nil,
		},
		"a kubelet in a node of kind": {
			files{
				"/proc/900/comm": "kubelet\n", "/proc/900/status": "Name:\tkubelet\nNSpid:\t900\t212\nNSpgid:\t900\t212\n",
				"/proc/900/cmdline": "/usr/bin/kubelet\x00--container-runtime-endpoint=unix:///run/containerd/containerd.sock\x00",
			}, nil,
		},
		"a kubelet with an unknown endpoint": {
			files{"/proc/900/comm": "kubelet\n", "/proc/900/status": "Name:\tkubelet\nNSpid:\t900\n", "/proc/900/cmdline": "/usr/bin/kubelet\x00"},
			[]string{"warn other agents: kubelet (pid 900) may use the same runtime | make sure that it uses another runtime, or stop it"},
		},
		"another nodelet on the same runtime": {
			files{"/proc/900/comm": "nodelet\n", "/proc/900/cmdline": "nodelet\x00run\x00--root-dir\x00/x\x00--runtime-endpoint\x00/run/containerd/containerd.sock\x00"},
			[]string{"fail other agents: another nodelet (pid 900) uses the same runtime with another root directory: they will adopt each other's pods | stop one of them, or give it a runtime of its own with --runtime-endpoint"},
		},
		"another nodelet with an unknown endpoint, and CLI processes": {
			files{
				"/proc/900/comm": "nodelet\n", "/proc/900/cmdline": "nodelet\x00run\x00", "/proc/901/comm": "nodelet\n", "/proc/901/cmdline": "nodelet\x00status\x00",
				"/proc/4000/comm": "nodelet\n", "/proc/4000/cmdline": "nodelet\x00check\x00",
			},
			[]string{"warn other agents: nodelet (pid 900) may use the same runtime | make sure that it uses another runtime, or stop it"},
		},
		"the root directory is a file": {
			files{"/var/lib/nodelet/": "", "/var/lib/nodelet": "a file"},
			[]string{"fail root directory: cannot use /var/lib/nodelet: not a directory | choose another path with --root-dir, or make it a directory"},
		},
		"no socket": {
			files{"/run/containerd/containerd.sock": ""},
			[]string{"fail runtime socket: no socket at /run/containerd/containerd.sock | start the runtime: systemctl start containerd; or name its socket with --runtime-endpoint"},
		},
		"socket path is a regular file": {
			files{"/run/containerd/containerd.sock": "a file"},
			[]string{"fail runtime socket: /run/containerd/containerd.sock is not a socket | name the runtime's socket with --runtime-endpoint"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := healthyHost().with(c.changes).machine(t)
			require.Equal(t, c.want, problems(Run(t.Context(), m, defaultConfig())))
		})
	}
}

func TestHostStateProblems(t *testing.T) {
	const disks = "free up space on / and /data: remove unused images and logs (nodelet images ls, journalctl --vacuum-size=100M), or enlarge it"
	for name, c := range map[string]struct {
		change func(*Machine)
		want   []string
	}{
		"not root": {
			func(m *Machine) { m.UID = 1000 },
			[]string{"fail root: running as uid 1000: nodelet run needs root, and some checks are incomplete without it | run it with sudo"},
		},
		"old kernel": {
			func(m *Machine) { m.Kernel = "4.19.0-26-amd64" },
			[]string{"warn kernel: 4.19.0-26-amd64 has no pidfd_open: nodelet cannot kill a container that the runtime fails to stop | boot a kernel of 5.3 or newer"},
		},
		"unparsable kernel version": {
			func(m *Machine) { m.Kernel = "gVisor" },
			[]string{`warn kernel: "gVisor" is not a recognized kernel version | check that the kernel is 5.3 or newer: uname -r`},
		},
		"a clock that was never set": {
			func(m *Machine) { m.Now = time.Unix(5, 0) },
			[]string{"fail clock: the clock shows 1970-01-01 00:00:05 UTC and was never set | set the clock: timedatectl set-ntp true, or date -s; until then, registry certificates are rejected"},
		},
		"unsynchronized clock": {
			func(m *Machine) { m.ClockSynchronized = func() (bool, error) { return false, nil } },
			[]string{"warn clock: 2026-06-01 12:00:00 UTC; the clock is not synchronized | enable time synchronization: timedatectl set-ntp true, or install chrony"},
		},
		"unreadable clock state": {
			func(m *Machine) { m.ClockSynchronized = func() (bool, error) { return false, errTest } },
			[]string{"warn clock: 2026-06-01 12:00:00 UTC; it broke | check the time: date -u"},
		},
		"disks nearly full": {
			func(m *Machine) {
				m.FileSystem = func(path string) (host.FileSystem, error) {
					if strings.HasPrefix(path, "/var/lib") {
						return host.FileSystem{Mount: "/", Total: 10 << 30, Free: 50 << 20}, nil
					}
					return host.FileSystem{Mount: "/data", Total: 10 << 30, Free: 1 << 29}, nil
				}
			},
			[]string{"fail disk: 50.0 MiB of 10.0 GiB free on / for /var/lib/nodelet, /var/lib/containerd; 512.0 MiB of 10.0 GiB free on /data for /var/log/pods | " + disks},
		},
		"inodes nearly used up": {
			func(m *Machine) {
				m.FileSystem = func(string) (host.FileSystem, error) {
					return host.FileSystem{Mount: "/", Total: 10 << 30, Free: 5 << 30, Inodes: 1000, InodesFree: 20}, nil
				}
			},
			[]string{"warn disk: 5.0 GiB of 10.0 GiB free, and 20 of 1000 inodes on / for /var/lib/nodelet, /var/log/pods, /var/lib/containerd | " +
				"free up space on /: remove unused images and logs (nodelet images ls, journalctl --vacuum-size=100M), or enlarge it"},
		},
		"unresponsive disk": {
			func(m *Machine) {
				m.FileSystem = func(string) (host.FileSystem, error) { return host.FileSystem{}, errTest }
			},
			[]string{"fail disk: it broke | make sure that its file system is mounted and responding"},
		},
		"socket permission denied": {
			func(m *Machine) {
				m.Dial = func(context.Context, string) (int, error) { return 0, &fs.PathError{Op: "dial", Err: syscall.EACCES} }
			},
			[]string{"fail runtime socket: cannot open /run/containerd/containerd.sock: permission denied | run it with sudo"},
		},
		"stale socket": {
			func(m *Machine) {
				m.Dial = func(context.Context, string) (int, error) {
					return 0, &os.SyscallError{Syscall: "connect", Err: syscall.ECONNREFUSED}
				}
			},
			[]string{"fail runtime socket: nothing is listening on /run/containerd/containerd.sock | start the runtime: systemctl start containerd; to see why it stopped: journalctl -u containerd -n 20"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := healthyHost().machine(t)
			c.change(&m)
			require.Equal(t, c.want, problems(Run(t.Context(), m, defaultConfig())))
		})
	}
}

func TestRuntimeProblems(t *testing.T) {
	const log = "check the runtime's log: journalctl -u containerd"
	cgroupfs := runtimeapi.CgroupDriver_CGROUPFS
	for name, c := range map[string]struct {
		change func(*fakeRuntime)
		want   []string
	}{
		"no CRI": {
			func(f *fakeRuntime) {
				f.fails = map[string]error{"Version": status.Error(codes.Unimplemented, "unknown service runtime.v1.RuntimeService")}
			},
			[]string{"fail runtime: containerd is running but has no CRI service | remove cri from disabled_plugins in /etc/containerd/config.toml, then: systemctl restart containerd; if it is not listed, journalctl -u containerd shows the cause"},
		},
		"Version fails": {
			func(f *fakeRuntime) { f.fails = map[string]error{"Version": status.Error(codes.Internal, "no")} },
			[]string{"fail runtime: cannot get its version: no | check the runtime's log and restart it: journalctl -u containerd; systemctl restart containerd"},
		},
		"CRI v1alpha2": {
			func(f *fakeRuntime) { f.version.RuntimeApiVersion, f.version.RuntimeVersion = "v1alpha2", "1.5.1" },
			[]string{"fail runtime: containerd 1.5.1, CRI v1alpha2: nodelet needs CRI v1 | install containerd 1.6 or newer, or another runtime with CRI v1"},
		},
		"end-of-life release": {
			func(f *fakeRuntime) { f.version.RuntimeVersion = "v1.5.18" },
			[]string{"warn runtime: containerd v1.5.18, CRI v1; containerd 1.5 has had no upstream fixes since February 2023 | check that your distribution provides security fixes, or install a newer containerd"},
		},
		"not ready": {
			func(f *fakeRuntime) {
				f.conditions[0] = &runtimeapi.RuntimeCondition{Type: "RuntimeReady", Reason: "Starting"}
				f.conditions[1] = &runtimeapi.RuntimeCondition{Type: "NetworkReady", Message: "Network plugin returns error: cni plugin not initialized"}
				f.info["lastCNILoadStatus"] = "cni config load failed: failed to load CNI config file"
			},
			[]string{
				"fail runtime status: containerd reports that it is not ready: Starting | " + log,
				"fail network: containerd reports that the network is not ready: cni config load failed: failed to load CNI config file | check the runtime's log and restart it: journalctl -u containerd; systemctl restart containerd",
			},
		},
		"Status fails": {
			func(f *fakeRuntime) { f.fails = map[string]error{"Status": status.Error(codes.Internal, "no")} },
			[]string{"fail runtime status: cannot get the status: no | " + log},
		},
		"Status fails on a full disk": {
			func(f *fakeRuntime) {
				f.fails = map[string]error{"Status": status.Error(codes.Unknown, "no space left on device")}
			},
			[]string{"fail runtime status: cannot get the status: no space left on device | free up disk space"},
		},
		"ListPodSandbox fails": {
			func(f *fakeRuntime) { f.fails = map[string]error{"Sandboxes": status.Error(codes.Internal, "no")} },
			[]string{"fail sandboxes: cannot list the sandboxes: no | " + log},
		},
		"cgroupfs under systemd": {
			func(f *fakeRuntime) { f.driver = &cgroupfs },
			[]string{"fail cgroup driver: containerd uses cgroupfs (SystemdCgroup = false in /etc/containerd/config.toml), but systemd manages the cgroups of this machine (/run/systemd/system): pod limits may be reset | " +
				`set SystemdCgroup = true in /etc/containerd/config.toml under [plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc.options], then: systemctl restart containerd`},
		},
		"cgroupfs under systemd, containerd 1.6": {
			func(f *fakeRuntime) {
				f.asContainerd16().info["config"] = strings.ReplaceAll(infoV1, "true", "false")
			},
			[]string{"fail cgroup driver: containerd uses cgroupfs (SystemdCgroup = false in /etc/containerd/config.toml), but systemd manages the cgroups of this machine (/run/systemd/system): pod limits may be reset | " +
				`set SystemdCgroup = true in /etc/containerd/config.toml under [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options], then: systemctl restart containerd`},
		},
		"cgroupfs under systemd, CRI-O": {
			func(f *fakeRuntime) {
				f.version.RuntimeName, f.version.RuntimeVersion, f.driver = "cri-o", "1.34.0", &cgroupfs
			},
			[]string{
				`fail cgroup driver: cri-o uses cgroupfs (cgroup_manager = "cgroupfs" in /etc/crio/crio.conf), but systemd manages the cgroups of this machine (/run/systemd/system): pod limits may be reset | ` +
					`set cgroup_manager = "systemd" in /etc/crio/crio.conf and restart it: systemctl restart crio`,
				"warn sandbox image: cri-o does not report which one it uses | check that the pause image is present, or that the runtime can pull it: crictl images",
			},
		},
		"unreported cgroup driver": {
			func(f *fakeRuntime) { f.driver, f.info["config"] = nil, "{}" },
			[]string{"warn cgroup driver: containerd does not report which one it uses | set cgroupDriver to the runtime's driver, which should be systemd on a systemd host"},
		},
		"RuntimeConfig fails": {
			func(f *fakeRuntime) { f.fails = map[string]error{"RuntimeConfig": status.Error(codes.Internal, "no")} },
			[]string{"fail cgroup driver: cannot get the cgroup driver from containerd: no | " + log},
		},
		"another image is pinned": {
			func(f *fakeRuntime) { f.images[1].RepoTags[0] = "registry.k8s.io/pause:3.9" },
			[]string{"warn sandbox image: registry.k8s.io/pause:3.10 is not on this machine: the first pod pulls it, or fails where there is no network | " +
				"pull it: ctr -n k8s.io images pull registry.k8s.io/pause:3.10; or without a network: nodelet images import ARCHIVE"},
		},
		"no sandbox image, containerd 1.6": {
			func(f *fakeRuntime) { f.asContainerd16().images = f.images[:1] },
			[]string{"warn sandbox image: registry.k8s.io/pause:3.8 is not on this machine: the first pod pulls it, or fails where there is no network | " +
				"pull it: ctr -n k8s.io images pull registry.k8s.io/pause:3.8; or without a network: nodelet images import ARCHIVE"},
		},
		"ImageStatus fails": {
			func(f *fakeRuntime) {
				f.asContainerd16().fails = map[string]error{"ImageStatus": status.Error(codes.Internal, "no")}
			},
			[]string{"fail sandbox image: cannot look up registry.k8s.io/pause:3.8: no | check the runtime's log: journalctl -u containerd"},
		},
		"pods of another agent": {
			func(f *fakeRuntime) {
				f.sandboxes = []*runtimeapi.PodSandbox{sandbox("shop", "web", true), sandbox("kube-system", "proxy", false), {Labels: map[string]string{"made": "by crictl"}}}
			},
			[]string{"fail other agents: the runtime has pods of a kubelet (kube-system/proxy): nodelet cannot adopt them, and they keep their names, ports and volumes | drain the node, then list them with crictl pods and remove them with crictl rmp -f ID"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := healthyHost().machine(t)
			f := newRuntime()
			c.change(f)
			m.Runtime = func(string, string) (Runtime, error) { return f, nil }
			got := problems(Run(t.Context(), m, defaultConfig()))
			if len(got) > 0 && strings.HasPrefix(got[0], "warn runtime: containerd 1.6.20") {
				got = got[1:]
			}
			require.Equal(t, c.want, got)
		})
	}
	require.Equal(t, []string{"fail runtime socket: cannot use tcp://127.0.0.1:1: only unix sockets are supported | use an endpoint such as unix:///run/containerd/containerd.sock"},
		problems(Run(t.Context(), healthyHost().machine(t), &config.Configuration{ContainerRuntimeEndpoint: "tcp://127.0.0.1:1", RootDirectory: "/var/lib/nodelet"})))
}

// A hanging CRI call delays the checks by only one timeout.
func TestHangingRuntime(t *testing.T) {
	for _, c := range []struct {
		op   string
		took time.Duration
		want string
	}{
		{"Version", callTimeout, "fail runtime: cannot get its version: no response within 5s | check the runtime's log and restart it: journalctl -u containerd; systemctl restart containerd"},
		{"Status", callTimeout, "fail runtime status: cannot get the status: no response within 5s | check the runtime's log: journalctl -u containerd"},
		{"RuntimeConfig", callTimeout, "fail cgroup driver: cannot get the cgroup driver from containerd: no response within 5s | check the runtime's log: journalctl -u containerd"},
		{"ImageStatus", callTimeout, "fail sandbox image: cannot look up registry.k8s.io/pause:3.10: no response within 5s | check the runtime's log: journalctl -u containerd"},
	} {
		t.Run(c.op, func(t *testing.T) {
			m := healthyHost().machine(t)
			f := newRuntime()
			f.hangs = map[string]bool{c.op: true}
			m.Runtime = func(string, string) (Runtime, error) { return f, nil }
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				require.Equal(t, []string{c.want}, problems(Run(t.Context(), m, defaultConfig())))
				require.Equal(t, c.took, time.Since(began))
			})
		})
	}
}

// The lock holder is found even if /proc/locks reports another device. Locks on other files are ignored.
func TestLock(t *testing.T) {
	const held = "ok root directory: /var/lib/nodelet, in use by the running agent (pid 812)"
	running := files{"/proc/812/comm": "nodelet\n", "/proc/812/cmdline": "nodelet\x00run\x00"}
	for _, sameDevice := range []bool{true, false} {
		m := healthyHost().with(running).machine(t)
		lockRootDir(t, m, "812", sameDevice)
		m.ShutdownDelay = func(context.Context) (time.Duration, error) { return time.Minute, nil } // the agent has raised it
		results := Run(t.Context(), m, defaultConfig())
		require.Contains(t, lines(results...), held)
		require.Empty(t, problems(results), "the host's own agent is not a problem")
	}
	m := healthyHost().machine(t)
	lockRootDir(t, m, "0", true)
	require.Equal(t, "/var/lib/nodelet/lock is locked by a process in another container", checkRootDir(m, "/var/lib/nodelet").result.Message)
	require.NoError(t, os.WriteFile(m.path("/proc/locks"), []byte("1: FLOCK  ADVISORY  WRITE 812 fe:00:1 0 EOF\n1: -> FLOCK\n"), 0o600))
	require.Equal(t, "ok root directory: /var/lib/nodelet, not in use", lines(checkRootDir(m, "/var/lib/nodelet").result)[0])
}

// The image service may have a separate socket.
func TestTwoSockets(t *testing.T) {
	m := healthyHost().machine(t)
	s := defaultConfig()
	s.ImageServiceEndpoint = "/run/images.sock"
	require.Equal(t, []string{"fail runtime socket: no socket at /run/images.sock | start the runtime: systemctl start containerd; or name its socket with --runtime-endpoint"},
		problems(Run(t.Context(), m, s)))
}

func TestLocalHost(t *testing.T) {
	m, err := LocalMachine("")
	require.NoError(t, err)
	for _, r := range Run(t.Context(), m, nil) {
		require.NotEmpty(t, r.Message, r.Name)
		require.Equal(t, r.Status == OK, r.Fix == "", "every problem has a fix: %s", r.Name)
	}
	_, err = m.ClockSynchronized()
	require.NoError(t, err)
}
