#!/usr/bin/env bash
# Tests the nodelet that runs on this machine: a pod, a Service, DNS, nodelet check, and a rollback with its claim.
#
#   sudo internal/test/vm/guest/checks.sh RESULT
#
# Use a disposable machine, because the script leaves its pods, images and claims there. The machine needs a running agent after
# nodelet setup, and a static busybox, from which the images are built. It needs neither systemd nor a registry.
# The result is written to the file RESULT.
set -euo pipefail
result=${1:?usage: checks.sh RESULT, the file for the result}
build=$(nodelet version | sed -n 1p)
VM='bash -c'
. "$(dirname "$0")/../lib.sh"

# Files that an earlier run left behind do not contain this token, so they cannot satisfy a check.
token=$(</proc/sys/kernel/random/uuid)

step build and import two images of busybox
work=$(mktemp -d)
touch "$work/broken"
image localhost/checks:good >"$work/good.tar"
image localhost/checks:broken "$work/broken" >"$work/broken.tar"
nodelet images import --pin "$work/good.tar" "$work/broken.tar"
rm -r "$work"

step a pod runs, with logs and exec
nodelet apply -f - <<END
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: client
    image: localhost/checks:good
    command: [sh, -c, "echo $token; exec sleep 100000"]
END
until_shows 'client +1/1 +Running' 'nodelet status'
until_shows "^$token$" 'nodelet logs client'
until_shows "^$(uname -m)$" 'nodelet exec client -- uname -m'

step a Service forwards to its pod, from another pod and from the host
# The broken image damages the data and exits. The good image serves the data, whether it is damaged or not.
notes() { # IMAGE
	nodelet apply --name notes -f - <<END
apiVersion: v1
kind: Service
metadata: {name: notes}
spec: {selector: {app: notes}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: notes}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: notes
  annotations: {nodelet.dev/rollback-volume: data}
spec:
  selector: {matchLabels: {app: notes}}
  template:
    metadata: {labels: {app: notes}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: data, persistentVolumeClaim: {claimName: notes}}]
      containers:
      - name: server
        image: $1
        command:
        - sh
        - -c
        - if [ -e /bin/broken ]; then sed -i 's/^saved/damaged/' /data/note; exit 1; fi; exec httpd -f -p 8080 -h /data
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2, timeoutSeconds: 10}
END
}
# get_note HOST prints the command with which the client reads the note from HOST.
get_note() { echo "nodelet exec client -- timeout 20 wget -q -O - http://$1/note"; }
notes localhost/checks:good
until_shows 'notes-0 +1/1 +Running' 'nodelet status'
nodelet exec notes-0 -- sh -c "echo saved $token > /data/note"
address=$(nodelet services | grep -w notes | grep -Eo '([0-9]+\.){3}[0-9]+' | sed -n 1p)
until_shows "^saved $token$" "$(get_note "$address")"
until_shows "^saved $token$" "timeout 20 busybox wget -q -Y off -O - http://$address/note"

step DNS resolves the Service
until_shows "^Address: $address$" 'nodelet exec client -- nslookup -type=a notes.default.svc.cluster.local'
until_shows "^saved $token$" "$(get_note notes)"

step nodelet check passes, with its trial pod
report=$(until_shows ' 0 fail$' 'nodelet check')
echo "$report"
# The command also succeeds if it has skipped the trial.
grep -Eq '^ok +trial pod +a sandbox starts' <<<"$report"
grep -Eq '^ok +pod traffic +packets pass from pods to the DNS server, ClusterIPs' <<<"$report"

step a release that damages its claim is rolled back with the data
until_shows '^state +Settled' 'nodelet status deployment/notes'
notes localhost/checks:broken
until_shows 'RolledBack' 'nodelet status deployment/notes'
until_shows "^saved $token$" "$(get_note notes)"
# The displaced claim proves that the release did damage the data.
until_shows 'notes\.failed-.* Displaced' 'nodelet claims'
grep -r "^damaged $token$" /var/lib/nodelet/claims

step passed
