#!/bin/bash
# The first process of the machine that arm64.sh boots. It starts containerd and nodelet, runs checks.sh, and powers off.
# The result is left in /result.
set -euo pipefail
[ $$ = 1 ] || { echo "init.sh runs only as the first process of the machine that arm64.sh boots" >&2; exit 1; }
export PATH=/usr/sbin:/usr/bin HOME=/root

power_off() {
	if (($?)); then tail -n 20 /var/log/{containerd,nodelet}.log || true; fi
	sync
	busybox poweroff -nf
}
trap power_off EXIT

mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t tmpfs tmpfs /run
mkdir /dev/{pts,shm}
mount -t devpts devpts /dev/pts
mount -t tmpfs tmpfs /dev/shm
ln -s /proc/self/fd /dev/fd
mount --make-rshared /
modprobe -a overlay dummy

# The machine has no network card, but a node takes its address from the default route.
busybox hostname arm64
ip link set lo up
ip link add eth0 up type dummy
ip address add 192.0.2.7/24 dev eth0
ip route add default via 192.0.2.1

# nodelet setup would restart containerd with systemctl, so the configuration already has the settings that setup requires.
mkdir -p /etc/containerd
cat >/etc/containerd/config.toml <<'END'
version = 2
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
[plugins."io.containerd.grpc.v1.cri".registry]
config_path = "/etc/containerd/certs.d"
END
containerd >/var/log/containerd.log 2>&1 &
timeout 300 sh -c 'until ctr version; do sleep 2; done' >/dev/null 2>&1
nodelet setup --yes
nodelet run >/var/log/nodelet.log 2>&1 &
timeout 300 sh -c 'until nodelet status; do sleep 2; done' >/dev/null 2>&1

"$(dirname "$0")/checks.sh" /result
echo "all checks passed" >/passed
