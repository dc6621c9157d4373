#!/usr/bin/env bash
# Tests that an application waits for a disk that is mounted late, and that a disk which stops writing is reported, on a Debian
# machine that is reserved for this test.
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
# A slow machine may need more than a minute to get as far as the pod's volumes.
cat >/usr/local/sbin/late-disk <<'SCRIPT'
#!/bin/sh
sleep 60
for _ in \$(seq 60); do
  nodelet status >/run/status-before-mount
  grep -q 'was on a disk' /run/status-before-mount && break
  sleep 2
done
ls -A /mnt/usb >/run/files-before-mount
mount /srv/usb.img /mnt/usb
SCRIPT
cat >/etc/systemd/system/late-disk.service <<UNIT
[Unit]
After=nodelet.service
[Service]
ExecStart=sh /usr/local/sbin/late-disk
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

step a disk that keeps writing after an error is not reported, and nodelet writes nothing to it
device=$(on 'basename "$(findmnt -no SOURCE /mnt/usb)"')
# fail_disk MODE makes ext4 handle an error as the mount option errors=MODE says.
fail_disk() { on "mount -o remount,errors=$1 /mnt/usb && echo test > /sys/fs/ext4/$device/trigger_fs_error"; }
count_writes() { on "sync -f /mnt/usb && awk '{print \$7}' /sys/block/$device/stat"; }
fail_disk continue
until_shows '^1$' "cat /sys/fs/ext4/$device/errors_count"
on 'touch /mnt/usb/photos/new'
sleep 40 # nodelet checks the disks every 30 seconds, and probes the journal once after an error
writes=$(count_writes)
sleep 40
test "$writes" = "$(count_writes)"
status=$(on 'nodelet status')
if grep ReadOnlyDisk <<<"$status"; then exit 1; fi

step a disk that stops writing after an error is reported
fail_disk remount-ro
on '! touch /mnt/usb/photos/newer && grep /mnt/usb /proc/mounts'
until_shows 'album: ReadOnlyDisk' 'nodelet status --problems || true'

step passed
