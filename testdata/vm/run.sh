#!/usr/bin/env bash
# Plays the life of an installation on a Debian machine that is there for it: install, setup, an
# application of several parts, an update, a reboot, a late network and a wrong clock (see edge.sh for what
# they need), power failures, memory pressure, removal.
#
#   VM='ssh root@192.0.2.7' testdata/vm/run.sh bin/packages
#
# $VM runs a command as root there. The machine needs containerd, containernetworking-plugins, nftables
# and busybox-static, or a network to install them. If it stays off after a reboot, $VM_BOOT starts it.
# Where $VM_CUT takes its power away, that happens $CUTS times, at random moments. With user namespaces
# pods run where $VM_RUNTIME is a directory with a newer containerd, its shim and runc.
#
# What came of it stands in testdata/vm/result.txt.
set -euo pipefail
packages=${1:?usage: run.sh DIR, where the packages are}
result=$(dirname "$0")/result.txt
. "$(dirname "$0")/lib.sh"

# The front end asks the store by the name of its Service.
ask='curl -s --max-time 10 "http://$(hostname -I | cut -d" " -f1):30080/cgi-bin/stock"'

step copy the package and an image of busybox
cat "$packages"/nodelet_*_"$(on dpkg --print-architecture)".deb | on 'cat > /tmp/nodelet.deb'
# Made there, since no registry may answer. nodelet imports what it finds in this directory.
on 'bash -eu -s' <<END
$(declare -f image)
mkdir -p /var/lib/nodelet/images
image docker.io/library/busybox:1.37 >/var/lib/nodelet/images/busybox.tar
find /etc -type f | sort | xargs md5sum > /var/tmp/before
END

step from the package to the first answer of an application of several parts
on 'DEBIAN_FRONTEND=noninteractive apt-get install -y /tmp/nodelet.deb'
on 'nodelet setup --yes && nodelet apply -f /usr/share/doc/nodelet/examples/services.yaml'
until_shows 'In stock: 42 apples' "$ask"

step check, and set up once more
until_shows '^Nothing to do' 'nodelet setup'
on 'nodelet check'

step a database, and a Job that fills it
on 'nodelet apply -f /usr/share/doc/nodelet/examples/database.yaml'
until_shows 'job/fill +1/1 +Completed' 'nodelet status'

step update
on 'cp /usr/share/doc/nodelet/examples/services.yaml /root/ && sed -i "s/42 apples/0 apples/" /root/services.yaml && nodelet apply -f /root/services.yaml'
until_shows 'In stock: 0 apples' "$ask"

step upgrade nodelet
on 'DEBIAN_FRONTEND=noninteractive apt-get install -y --reinstall /tmp/nodelet.deb'
until_shows 'stock-0 +1/1 +Running +0' 'nodelet status'

step reboot, with DNS and the Kubernetes API
on 'nodelet kubeconfig > /root/kubeconfig
	for f in certificate-authority client-certificate client-key; do sed -n "s/.*$f-data: //p" /root/kubeconfig | base64 -d > /root/$f; done'
reboot_machine
until_shows 'In stock: 0 apples' "$ask"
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
		until_shows "In stock: $n apples" "$ask"
		until_shows 'stock-0 +1/1 +Running' 'nodelet status'
	done
	until_shows '^runs +0 active, 1 succeeded, 0 failed' 'nodelet status job/fill'
fi

step a pod that takes all memory is evicted, and no other one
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
    - | # all but 300 MB at once, and then more and more
      hold() { dd if=/dev/zero bs=$1M count=1 | sleep 100000 & }
      hold $(awk '/^MemAvailable/ { print int($2 / 1024) - 300 }' /proc/meminfo)
      while sleep 2; do hold 10; done
END
until_shows 'Evicted +pod/hog' 'nodelet events'
until_shows 'In stock: ' "$ask"
on 'nodelet delete pod/hog'

if [ -n "${VM_RUNTIME:-}" ]; then
	step "user namespaces, with $("$VM_RUNTIME/containerd" --version | cut -d' ' -f1,3) and $("$VM_RUNTIME/runc" --version | head -1)"
	tar -C "$VM_RUNTIME" -cf - . | on 'mkdir /opt/newer && tar -C /opt/newer --no-same-owner -xf -'
	on 'bash -eu -s' <<'END'
mkdir -p /run/systemd/system/containerd.service.d
printf '[Service]\nEnvironment=PATH=/opt/newer:/usr/sbin:/usr/bin\nExecStart=\nExecStart=/opt/newer/containerd\n' > /run/systemd/system/containerd.service.d/newer.conf
systemctl daemon-reload
systemctl restart containerd
nodelet setup --yes # it wants another sandbox image
END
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
    resources: {requests: {memory: 16Mi}} # without one it would wait until the pressure has been over for minutes
END
	until_shows 'mapped +1/1 +Running' 'nodelet status'
	# Its user 0 is another one on the machine, and has 65536 IDs.
	until_shows '^ +0 +[1-9][0-9]+ +65536$' 'nodelet logs mapped'
	until_shows 'In stock: ' "$ask"
	on 'nodelet delete pod/mapped'
fi

step remove
on 'nodelet drain'
on 'nodelet setup --undo --yes'
on 'find /var/lib/nodelet/claims -type f -exec md5sum {} + > /var/tmp/claims'
on 'DEBIAN_FRONTEND=noninteractive apt-get purge -y nodelet' | grep 'is kept in /var/lib/nodelet/claims'
on 'md5sum --check --quiet /var/tmp/claims'
# The group of nodelet stays, as groups of packages do.
on 'find /etc -type f | sort | xargs md5sum > /var/tmp/after; for f in before after; do grep -Ev "nodelet|/g(roup|shadow)-?$" /var/tmp/$f > /var/tmp/$f.etc; done; diff /var/tmp/*.etc'
on 'test "$(ls -A /var/lib/nodelet)" = claims && test -z "$(find /etc -name "*nodelet*")" && ! nft list tables | grep nodelet'

step passed
