#!/usr/bin/env bash
# usage: isolate.sh COMMAND..., as root; for example, go test -exec isolate.sh
# Runs a command in new network and mount namespaces, where it neither sees nor changes the host's interfaces,
# firewall, ports, or the directories of its kubelet and container runtime. It cannot download anything.
set -euo pipefail
if [ "$1" != --inside ]; then exec unshare --net --mount "$BASH" "$0" --inside "$@"; fi
shift

# A machine with one address and a router that never answers.
ip -batch - <<END
link set lo up
link add lan0 type veth peer name router
link set router up
address add 198.51.100.1/24 dev lan0
link set lan0 up
route add default via 198.51.100.254
END
echo 1 >/proc/sys/net/ipv4/ip_forward # as after nodelet setup; otherwise it depends on whether a test has started a pod

mkdir -p /var/lib/cni # every containerd writes there
for dir in /run /var/lib/{cni,containerd,kubelet,nodelet} /var/log/{containers,pods} /etc/{cni,containerd,kubernetes,nodelet}; do
	if [[ $(pwd -P) = $dir/* ]]; then echo "the tests hide $dir: move the checkout out of it" >&2 && exit 1; fi
	if [ -d "$dir" ]; then mount -n -t tmpfs -o mode=755 tmpfs "$dir"; fi
done

# sysfs lists the interfaces of the namespace that mounted it.
mkdir /run/cgroup
mount --rbind /sys/fs/cgroup /run/cgroup
umount --lazy /sys
mount -t sysfs sysfs /sys
mount --move /run/cgroup /sys/fs/cgroup
if [ -n "${TEST_OCI_RUNTIME:-}" ]; then "$(dirname "$0")/legacy-cgroups.sh"; fi

# Nothing listens on this address, so lookups fail at once. With systemd-resolved, the file is a link into /run.
echo 'nameserver 198.51.100.1' >/run/resolv.conf
resolv=$(readlink -m /etc/resolv.conf)
if [[ $resolv = /run/* ]]; then mkdir -p "${resolv%/*}" && touch "$resolv"; fi
mount --bind /run/resolv.conf "$resolv"

export TEST_ISOLATED=1 # see internal/test/needs
exec "$@"
