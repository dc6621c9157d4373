package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

var firewallsDir = flag.String("firewalls", "", "run TestInteropFirewalls with Debian's firewalld and ufw, unpacked in this directory")

// installFirewalls overlays the unpacked packages, in the test's mount namespace.
const installFirewalls = `
	mkdir -p /run/fw/usr/lib /run/fw/etc; cp -a $PACKAGES/lib/ufw /run/fw/usr/lib
	mount -t overlay firewalls -o lowerdir=/run/fw/usr:$PACKAGES/usr:/usr /usr
	mkdir $SCRATCH/upper $SCRATCH/work; mount -t overlay firewalls -o lowerdir=/etc,upperdir=$SCRATCH/upper,workdir=$SCRATCH/work /etc
	mount -t tmpfs log /var/log
	cp -a $PACKAGES/etc/. /etc; cp /usr/share/ufw/ufw.conf /usr/share/ufw/iptables/*.rules /etc/ufw
	sed -i 's/^IPV6=.*/IPV6=no/; s/^IPT_SYSCTL=.*//' /etc/default/ufw`

// openBus is a system bus without polkit, so firewalld authorizes root.
const openBus = `<busconfig><auth>EXTERNAL</auth><listen>unix:tmpdir=/run</listen>
<policy context="default"><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>`

// TestInteropFirewalls checks that the default configuration of each firewall is reported, and that setup opens it for pods.
func TestInteropFirewalls(t *testing.T) {
	needs.Isolation(t)
	if *firewallsDir == "" {
		t.Skip("run it with make test-interop")
	}
	withSimulatedLAN(t, func(t *testing.T, c *testenv.Containerd, n *node) {
		t.Helper()
		bus := testenv.PrivateBusAddress(n.dir)
		require.NoError(t, os.Setenv("DBUS_SYSTEM_BUS_ADDRESS", bus)) //nolint:usetesting // the parallel test has its own process
		runShell(t, fmt.Sprintf("PACKAGES=%q SCRATCH=%q", *firewallsDir, t.TempDir())+installFirewalls)
		t.Cleanup(func() { runShell(t, "umount -l /etc") })
		// A new network namespace inherits this setting from the host, and without it the check starts no trial pod.
		runShell(t, "echo 1 > /proc/sys/net/ipv4/ip_forward")
		n.start()

		stop := startFirewalld(t, n)
		requireSetupOpens(t, ociRuntimeNode{n, c}, "firewalld", "firewall-cmd --reload")
		stop()

		runShell(t, "ufw --force enable")
		requireSetupOpens(t, ociRuntimeNode{n, c}, "ufw", "ufw reload")

		runShell(t, "ufw default deny outgoing")
		require.Contains(t, n.runCheck(1)["firewall"].Message, "from the host to pods")
		require.Contains(t, ociRuntimeNode{n, c}.setup(0), "ufw allow out on ")
		require.Equal(t, preflight.OK, n.runCheck(0)["pod traffic"].Status)
	})
}

func startFirewalld(t *testing.T, n *node) (stop func()) {
	t.Helper()
	busConfig := filepath.Join(t.TempDir(), "bus.conf")
	require.NoError(t, os.WriteFile(busConfig, []byte(openBus), 0o600))
	start := func(args ...string) func() {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		require.NoError(t, cmd.Start())
		stop := func() { _, _ = cmd.Process.Signal(syscall.SIGTERM), cmd.Wait() }
		t.Cleanup(stop)
		return stop
	}
	start("dbus-daemon", "--nofork", "--config-file", busConfig, "--address", testenv.PrivateBusAddress(n.dir))
	n.eventually("the bus listens", func() bool {
		return exec.Command("dbus-send", "--system", "--dest=org.freedesktop.DBus", "/", "org.freedesktop.DBus.Peer.Ping").Run() == nil
	})
	stop = start("firewalld", "--nofork", "--nopid")
	n.eventually("firewalld runs", func() bool { return exec.Command("firewall-cmd", "--state").Run() == nil })
	return stop
}

func requireSetupOpens(t *testing.T, n ociRuntimeNode, firewall, reload string) {
	t.Helper()
	requireBlocked := func() {
		failed := failedChecks(n.runCheck(1))
		require.Regexp(t, "^"+firewall+" blocks packets from pods to .*other networks, the host", failed["firewall"], "failed: %v", failed)
	}
	requireBlocked() // before the first pod, there is no DNS server to ask
	n.apply("web", httpPod("web", 8080))
	n.apply("services", nodePortServices)
	n.awaitReady("web")
	resolves := func() bool {
		return n.cli("exec", "web", "--", "timeout", "3", "nslookup", "-type=a", "web.default.svc.cluster.local").Run() == nil
	}
	require.False(t, resolves())
	require.Contains(t, n.runCheck(1)["firewall"].Message, "the DNS server")

	require.Contains(t, n.setup(0), "This machine is ready")
	n.eventually("the pod has DNS", resolves)
	n.awaitLAN("8080", "30080")
	require.Contains(t, n.runCheck(0)["pod traffic"].Message, "packets pass from pods to the DNS server, ClusterIPs, other networks, the host")

	n.removeAllPods() // firewalld flushes their iptables rules when it reloads
	runShell(t, reload)
	require.Equal(t, preflight.OK, n.runCheck(0)["pod traffic"].Status)
	require.NotContains(t, n.setup(0, "--undo"), "warning")
	requireBlocked()
}
