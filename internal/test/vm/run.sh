#!/usr/bin/env bash
# Tests the package on a dedicated Debian machine: installation, setup, a multi-tier application, an update,
# a reboot, a late network and a wrong clock (see edge.sh for their prerequisites), power failures, memory
# pressure and removal.
#
#   VM='ssh root@192.0.2.7' internal/test/vm/run.sh bin/package
#
# $VM runs a command as root there. The machine needs containerd, containernetworking-plugins, nftables
# and busybox-static, or a network to install them. If it stays off after a reboot, $VM_BOOT starts it.
# If set, $VM_CUT is a command that cuts the power; it runs $CUTS times, at random moments. User namespaces
# are tested if $VM_RUNTIME is a directory with a newer containerd, its shim and runc.
#
# The result is written to a file for each system, such as internal/test/vm/debian-13-result.txt.
set -euo pipefail
packages=${1:?usage: run.sh DIR, where the packages are}
system=$(${VM:?set it to a command prefix such as ssh root@HOST} '. /etc/os-release; echo "$ID-$VERSION_ID"')
result=$(dirname "$0")/$system-result.txt
. "$(dirname "$0")/lib.sh"

# The front end reaches the store by its Service name.
get_stock='curl -s --max-time 10 "http://$(hostname -I | cut -d" " -f1):30080/cgi-bin/stock"'

step copy the package and an image of busybox
cat "$packages"/nodelet_*_"$(on dpkg --print-architecture)".deb | on 'cat > /tmp/nodelet_test.deb'
# Build the image on the VM, which may have no registry. nodelet imports the archives in this directory.
on 'bash -eu -s' <<END
$(declare -f image)
mkdir -p /var/lib/nodelet/images
image docker.io/library/busybox:1.37 >/var/lib/nodelet/images/busybox.tar
find /etc -type f | sort | xargs md5sum > /var/tmp/before
END

step install the package as its guide shows
example installation sh | sed 's/^apt install/& -y/; s/^nodelet setup/& --yes/' |
	on 'cd /tmp && DEBIAN_FRONTEND=noninteractive bash -exc "$(cat)"'
until_shows 'deployment/site +2/2 +Available' 'nodelet status'
on 'rm /etc/nodelet/manifests/deployment.yaml'
until_shows '^no pods' 'nodelet status'

step reload the configuration as its guide shows
example configuration yaml | on 'cat > /etc/nodelet/config.d/site.yaml'
example configuration sh | on 'bash -exc "$(cat)"' | grep 'maxPods.*50.*site.yaml'
until_shows 'configuration changed.*maxPods' 'journalctl -u nodelet'
on 'rm /etc/nodelet/config.d/site.yaml && systemctl reload nodelet'

step serve a multi-tier application
on 'nodelet apply -f /usr/share/doc/nodelet/examples/services.yaml'
until_shows 'In stock: 42 apples' "$get_stock"

step a command with input has the same confinement as one without, also with AppArmor
# same_confinement POD compares a command that the agent runs itself with one that CRI runs, and prints its report.
same_confinement() {
	on 'bash -eu -s' <<END
report='grep -E "^(Uid|Gid|Groups|Cap|NoNewPrivs|Seccomp)" /proc/self/status; pwd; env | sort; cat /proc/self/uid_map /proc/self/attr/current'
nodelet exec $1 -- sh -c "\$report" >/tmp/cri </dev/null
nodelet exec -i $1 -- sh -c "\$report" </dev/null | diff /tmp/cri -
cat /tmp/cri
END
}
same_confinement front | grep 'cri-containerd.apparmor.d (enforce)'

step check, and set up once more
until_shows '^Nothing to do' 'nodelet setup'
on 'nodelet check'

step a database, and a Job that fills it
on 'nodelet apply -f /usr/share/doc/nodelet/examples/database.yaml'
until_shows 'job/fill +1/1 +Completed' 'nodelet status'

step update
on 'cp /usr/share/doc/nodelet/examples/services.yaml /root/ && sed -i "s/42 apples/0 apples/" /root/services.yaml && nodelet apply -f /root/services.yaml'
until_shows 'In stock: 0 apples' "$get_stock"

step upgrade nodelet
on 'DEBIAN_FRONTEND=noninteractive apt-get install -y --reinstall /tmp/nodelet_test.deb'
until_shows 'stock-0 +1/1 +Running +0' 'nodelet status'

step reboot, with DNS and the Kubernetes API
on 'nodelet kubeconfig > /root/kubeconfig
	for f in certificate-authority client-certificate client-key; do sed -n "s/.*$f-data: //p" /root/kubeconfig | base64 -d > /root/$f; done'
reboot_machine
until_shows 'In stock: 0 apples' "$get_stock"
until_shows 'Address: 10\.' 'nodelet exec front -- nslookup store'
until_shows '"name":"stock-0"' 'cd /root; curl -sS --cacert certificate-authority --cert client-certificate --key client-key https://localhost:6443/api/v1/pods'

. "$(dirname "$0")/edge.sh"

if [ -n "${VM_CUT:-}" ]; then
	step "${CUTS:=10} power failures in the middle of writes"
	for n in $(seq "$CUTS"); do
		on "sed -i 's/[0-9]* apples/$n apples/' /root/services.yaml && nodelet apply -f /root/services.yaml && sync"
		sleep $((RANDOM % 15)).$((RANDOM % 10))
		$VM_CUT
		boot
		until_shows "In stock: $n apples" "$get_stock"
		until_shows 'stock-0 +1/1 +Running' 'nodelet status'
	done
	until_shows '^runs +0 active, 1 succeeded, 0 failed' 'nodelet status job/fill'
fi

step only the pod that exhausts memory is evicted
on 'nodelet apply -f -' <<'END'
apiVersion: v1
kind: Pod
metadata: {name: hog}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: hog
    image: busybox:1.37
    command:
    - sh
    - -c
    - | # allocate all but 300 MB at once, then 10 MB at a time
      hold() { dd if=/dev/zero bs=$1M count=1 | sleep 100000 & }
      hold $(awk '/^MemAvailable/ { print int($2 / 1024) - 300 }' /proc/meminfo)
      while sleep 2; do hold 10; done
END
until_shows 'Evicted +pod/hog' 'nodelet events'
until_shows 'In stock: ' "$get_stock"
on 'nodelet delete pod/hog'

if [ -n "${VM_RUNTIME:-}" ]; then
	step "user namespaces, with $("$VM_RUNTIME/containerd" --version | cut -d' ' -f1,3) and $("$VM_RUNTIME/runc" --version | head -1)"
	use_newer_runtime
	on '/opt/newer/runc --version' # containerd would silently report no features for a runc that lacks a library
	on 'nodelet setup --yes'       # this containerd uses a different sandbox image
	on 'nodelet apply -f -' <<'END'
apiVersion: v1
kind: Pod
metadata: {name: mapped}
spec:
  hostUsers: false
  containers:
  - name: mapped
    image: busybox:1.37
    command: [sh, -c, "id -u; cat /proc/self/uid_map; exec sleep 100000"]
    resources: {requests: {memory: 16Mi}} # a BestEffort pod would wait minutes for MemoryPressure to clear
END
	until_shows 'mapped +1/1 +Running' 'nodelet status'
	# UID 0 maps to an unprivileged host range of 65536 IDs.
	until_shows '^ +0 +[1-9][0-9]+ +65536$' 'nodelet logs mapped'
	same_confinement mapped | grep -E '^ +0 +[1-9][0-9]+ +65536$'
	until_shows 'In stock: ' "$get_stock"
	on 'nodelet delete pod/mapped'
fi

step remove
on 'nodelet drain'
on 'nodelet setup --undo --yes'
on 'find /var/lib/nodelet/claims -type f -exec md5sum {} + > /var/tmp/claims'
on 'DEBIAN_FRONTEND=noninteractive apt-get purge -y nodelet' | grep 'is kept in /var/lib/nodelet/claims'
on 'md5sum --check --quiet /var/tmp/claims'
# By Debian convention, a purge keeps the system group.
on 'find /etc -type f | sort | xargs md5sum > /var/tmp/after; for f in before after; do grep -Ev "nodelet|/g(roup|shadow)-?$" /var/tmp/$f > /var/tmp/$f.etc; done; diff /var/tmp/*.etc'
on 'test "$(ls -A /var/lib/nodelet)" = claims && test -z "$(find /etc -name "*nodelet*")" && ! nft list tables | grep nodelet'

step passed
