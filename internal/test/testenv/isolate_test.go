package testenv_test

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// TestRealIsolation runs isolate.sh on a simulated host that has run a kubelet and uses systemd-resolved.
func TestRealIsolation(t *testing.T) {
	needs.Isolation(t)
	cmd := exec.CommandContext(t.Context(), "bash", "-euxc", `
		mkdir "$0/etc"; cp -a /etc/alternatives "$0/etc"; ln -s ../run/systemd/resolve/stub.conf "$0/etc/resolv.conf"
		mount --bind "$0/etc" /etc; mount -t tmpfs lib /var/lib; mount -t tmpfs run /run; mount -t sysfs sys /sys
		mount -t tmpfs cgroup /sys/fs/cgroup; touch /sys/fs/cgroup/kept
		mkdir -p /var/lib/kubelet/pods /run/containerd; ip link add docker0 type bridge; nft add table ip host
		state() { ip -o link; nft list ruleset; find /var/lib/kubelet /run/containerd; cat /proc/self/mountinfo; }
		before=$(state)

		./isolate.sh bash -euxc '
			for path in /var/lib/kubelet/pods /run/containerd /sys/class/net/docker0; do [ ! -e $path ]; done
			[ -z "$(nft list tables)" ]; [ -e /sys/fs/cgroup/kept ]; grep nameserver /etc/resolv.conf
			ip link add docker0 type bridge; nft add table ip test; mkdir /var/lib/kubelet/plugins; mount -t tmpfs test /etc'
		[ "$(state)" = "$before" ]`, t.TempDir())
	unshare.Command(cmd, unshare.Mounts|unshare.Network)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
