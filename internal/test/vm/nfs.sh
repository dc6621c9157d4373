#!/usr/bin/env bash
# Tests NFS volumes against the Linux NFS server, on a Debian machine that is reserved for this test.
#
#   VM='ssh root@192.0.2.7' internal/test/vm/nfs.sh bin/package
#
# $VM and $VM_BOOT are as in run.sh. The machine also needs nfs-kernel-server and nfs-common. It mounts its own
# export over loopback. The result is written to internal/test/vm/nfs-result.txt.
set -euo pipefail
packages=${1:?usage: nfs.sh DIR, where the packages are}
result=$(dirname "$0")/nfs-result.txt
. "$(dirname "$0")/lib.sh"

# pod NAME VOLUME [MOUNT FIELDS] applies a pod that appends its name to /data/NAME at each start.
pod() {
	on 'nodelet apply -f -' <<END
apiVersion: v1
kind: Pod
metadata: {name: $1}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: data, $2}]
  containers:
  - name: main
    image: busybox:1.37
    command: [sh, -c, "echo $1 >> /data/$1; echo status \$?; exec sleep 100000"]
    volumeMounts: [{name: data, mountPath: /data, ${3:-}}]
END
}
inline='nfs: {server: 127.0.0.1, path: /srv/export}'
mounts='grep -c " nfs4\? " /proc/mounts || true'

step install nodelet and export a directory
cat "$packages"/nodelet_*_"$(on dpkg --print-architecture)".deb | on 'cat > /tmp/nodelet.deb'
on 'bash -eu -s' <<END
$(declare -f image)
mkdir -p /var/lib/nodelet/images /srv/export
image docker.io/library/busybox:1.37 >/var/lib/nodelet/images/busybox.tar
echo '/srv/export 127.0.0.1(rw,no_root_squash,no_subtree_check)' > /etc/exports
printf '[nfsd]\ngrace-time=10\nlease-time=10\n' > /etc/nfs.conf.d/test.conf
systemctl restart nfs-server
DEBIAN_FRONTEND=noninteractive apt-get install -y /tmp/nodelet.deb
nodelet setup --yes
END

step an inline volume, a subPath, a read-only volume, and a claim with NFSv3
on 'nodelet apply -f -' <<'END'
apiVersion: v1
kind: PersistentVolume
metadata: {name: archive}
spec:
  storageClassName: archive
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteMany]
  mountOptions: [nfsvers=3, hard]
  nfs: {server: localhost, path: /srv/export}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: archive}
spec: {storageClassName: archive, accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
END
pod inline "$inline"
pod nested "$inline" 'subPath: sub'
pod reader "${inline%\}}, readOnly: true}"
pod claimed 'persistentVolumeClaim: {claimName: archive}'
for file in inline sub/nested claimed; do until_shows "^${file#*/}$" "cat /srv/export/$file"; done
until_shows 'Read-only file system' 'nodelet logs reader'
on 'grep -q "/archive nfs .*vers=3" /proc/mounts && grep -q "/data nfs4 " /proc/mounts'
on 'nodelet delete pod/reader'

step an export that does not exist
pod mistyped 'nfs: {server: 127.0.0.1, path: /srv/exprot}'
until_shows 'FailedMount .*mistyped.*(No such file|access denied)' 'nodelet events'
on 'nodelet delete pod/mistyped'

step the server stops: the agent survives kill -9, and other pods start and stop
on 'systemctl stop nfs-server; systemctl kill --signal KILL --kill-whom main nodelet'
until_shows 'nested +1/1 +Running +0' 'nodelet status'
on 'nodelet delete pod/nested'
pod late "$inline"
pod local 'emptyDir: {}'
until_shows 'status 0' 'nodelet logs local'
on 'nodelet delete pod/local'
until_shows 'FailedMount .*late' 'nodelet events'

step the server returns
on 'systemctl start nfs-server'
until_shows '^late$' 'cat /srv/export/late'
until_shows '^3$' "$mounts"
until_shows 'inline +1/1 +Running +0' 'nodelet status'

step reboot
reboot_machine
for file in inline claimed late; do until_shows '^2$' "wc -l < /srv/export/$file"; done

step delete the pods: no mount is left, and the data stays
on 'nodelet delete pod/inline pod/claimed pod/late'
until_shows '^0$' "$mounts"
until_shows '^0$' 'ls /var/lib/nodelet/pods | wc -l'
on 'cd /srv/export && test "$(cat inline claimed late sub/nested | wc -l)" = 7'

step passed
