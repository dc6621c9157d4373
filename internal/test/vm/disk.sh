#!/usr/bin/env bash
# Tests that an application waits for a disk that is mounted late, on a Debian machine that is reserved for this test.
#
#   VM='ssh root@192.0.2.7' VM_CUT=COMMAND internal/test/vm/disk.sh bin/package
#
# $VM, $VM_BOOT and $VM_CUT are as in run.sh. The machine also needs e2fsprogs. If $FROM is the package of an earlier version, that
# version starts the application, and is upgraded. The result is written to internal/test/vm/disk-result.txt.
set -euo pipefail
packages=${1:?usage: disk.sh DIR, where the packages are}
: "${VM_CUT:?set it to a command that cuts the power}"
result=$(dirname "$0")/disk-result.txt
. "$(dirname "$0")/lib.sh"

current=$(echo "$packages"/nodelet_*_"$(on dpkg --print-architecture)".deb)
install_package() { on 'cat > /tmp/nodelet.deb && dpkg -i --force-confold /tmp/nodelet.deb' <"$1"; }
get_state='curl -s --max-time 10 "http://$(hostname -I | cut -d" " -f1):30080/state"'

step "install $(basename "${FROM:-$current}" .deb), and a disk that is mounted a minute after nodelet has started"
install_package "${FROM:-$current}"
on 'bash -eu -s' <<END
$(declare -f image)
mkdir -p /var/lib/nodelet/images /mnt/usb
image docker.io/library/busybox:1.37 >/var/lib/nodelet/images/busybox.tar
truncate -s 64M /srv/usb.img
mkfs.ext4 -q /srv/usb.img
mount /srv/usb.img /mnt/usb
cat >/etc/systemd/system/late-disk.service <<UNIT
[Unit]
After=nodelet.service
[Service]
ExecStart=sh -c 'sleep 60; nodelet status > /run/status-before-mount; ls -A /mnt/usb > /run/files-before-mount; mount /srv/usb.img /mnt/usb'
[Install]
WantedBy=multi-user.target
UNIT
systemctl enable late-disk
nodelet setup --yes
systemctl enable --now nodelet
END

step serve data from the disk
on 'nodelet apply --name album -f -' <<'END'
apiVersion: v1
kind: Service
metadata: {name: album}
spec: {type: NodePort, selector: {app: album}, ports: [{port: 80, nodePort: 30080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: album}
spec:
  selector: {matchLabels: {app: album}}
  template:
    metadata: {labels: {app: album}}
    spec:
      volumes: [{name: data, hostPath: {path: /mnt/usb/photos}}]
      containers:
      - name: server
        image: busybox:1.37
        command: [sh, -c, "test -f /data/state || echo new installation > /data/state; exec httpd -f -h /data"]
        volumeMounts: [{name: data, mountPath: /data}]
END
until_shows '^new installation' "$get_state"
on 'echo old photos > /mnt/usb/photos/state'

step an upgrade restarts nothing
tasks=$(on 'ctr -n k8s.io tasks ls | sort')
install_package "$current"
until_shows '/mnt/usb' 'cat /var/lib/nodelet/host-paths/*'
until_shows 'album-0 +1/1 +Running +0' 'nodelet status'
test "$tasks" = "$(on 'ctr -n k8s.io tasks ls | sort')"

step after a power failure, the application waits for the disk and serves its data
on 'sync -f /mnt/usb && sync'
$VM_CUT
boot
until_shows '^old photos' "$get_state"
on 'grep "was on a disk at /mnt/usb" /run/status-before-mount && test ! -s /run/files-before-mount'

step passed
