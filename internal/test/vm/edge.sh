# The steps of run.sh for an edge machine: a boot with no network and an old clock, then an address, another address and
# resolver, and a clock step.
#
# The machine needs dnsmasq-base, systemd-resolved in stub mode, and one interface that systemd-networkd configures by DHCP.
# $VM must reach it without a gateway, because its default route and resolver are replaced with mocks in a network namespace.
# shellcheck shell=bash

# daily NAME WHEN applies a CronJob for the time of day that `date -d WHEN` gives. Each run logs NAME.
daily() {
	on 'nodelet apply -f -' <<END
apiVersion: batch/v1
kind: CronJob
metadata: {name: $1}
spec:
  schedule: "$(on "date -u -d '$2' '+%-M %-H'") * * *"
  timeZone: UTC
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, volumes: [{name: log, hostPath: {path: /var/tmp/edge}}], containers: [
    {name: main, image: "busybox:1.37", command: [sh, -c, "echo $1 >>/log/runs"], volumeMounts: [{name: log, mountPath: /log}]}]}}}}
END
}
# connect PREFIX moves the machine to PREFIX.7. The gateway PREFIX.1 is the only resolver, and outside.example is PREFIX.99.
connect() {
	on 'bash -eu -s' <<END
systemctl stop edge-resolver 2>/dev/null || true
ip -n lan address flush dev gateway
ip -n lan address add $1.1/24 dev gateway
systemd-run --collect --unit edge-resolver -p NetworkNamespacePath=/run/netns/lan \
	dnsmasq --keep-in-foreground --conf-file=/dev/null --no-resolv --no-hosts --local=/#/ --host-record=outside.example,$1.99
mkdir -p /run/systemd/network
printf '[Match]\nName=uplink\n[Network]\nAddress=$1.7/24\nGateway=$1.1\nDNS=$1.1\n' >/run/systemd/network/05-uplink.network
networkctl reload
END
	until_shows "via $1.1 " 'ip route show default'
}
# check_network PREFIX checks that the running pods use the network of `connect PREFIX`.
check_network() {
	# shellcheck disable=SC2034 # until_shows reads wait_seconds
	local wait_seconds=60 name # shorter than the periodic sync
	until_shows "hostIP: $1.7$" 'nodelet status hub -o yaml | grep hostIP:'
	until_shows " $1.7:8123" 'nodelet services hub'
	until_shows "$1.7.*url:/probe" 'nodelet logs hub --tail 10'
	until_shows '^hello' 'nodelet exec cluster-dns -- timeout 10 wget -qO- http://hub'
	until_shows '^hello' "ip netns exec lan curl -s --max-time 10 $1.7:30123"
	for name in cluster-dns host-dns; do
		until_shows "Address: $1.99" "nodelet exec $name -- nslookup -type=a outside.example."
		on "nodelet exec $name -- sh -c '! grep 127.0.0.53 /etc/resolv.conf'"
	done
	on '/var/tmp/edge/containers | diff /var/tmp/edge/containers.offline -'
}

step pods and CronJobs for an edge machine
on 'command -v dnsmasq && systemctl is-active systemd-networkd && grep "^nameserver 127.0.0.53" /etc/resolv.conf && mkdir /var/tmp/edge'
daily finished '+80 seconds'
daily not-due '-5 hours'
on 'cat >/var/tmp/edge/edge.yaml && nodelet apply -f /var/tmp/edge/edge.yaml' <<'END'
apiVersion: v1
kind: Service
metadata: {name: hub}
spec: {type: NodePort, selector: {app: hub}, ports: [{port: 80, targetPort: 8123, nodePort: 30123}]}
---
apiVersion: v1
kind: Pod
metadata: {name: hub, labels: {app: hub}}
spec:
  hostNetwork: true
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: busybox:1.37
    command: [sh, -c, "echo hello | tee /tmp/probe >/tmp/index.html; exec httpd -f -vv -p 8123 -h /tmp"]
    livenessProbe: {httpGet: {port: 8123, path: /probe}, periodSeconds: 5, timeoutSeconds: 10, failureThreshold: 6}
---
apiVersion: v1
kind: Pod
metadata: {name: cluster-dns}
spec: {terminationGracePeriodSeconds: 1, containers: [{name: main, image: "busybox:1.37"}]}
---
apiVersion: v1
kind: Pod
metadata: {name: host-dns}
spec: {dnsPolicy: Default, terminationGracePeriodSeconds: 1, containers: [{name: main, image: "busybox:1.37"}]}
END
until_shows '0 active, 1 succeeded' 'nodelet status cronjob/finished'

step boot without a network, three days behind
on 'bash -eu -s' <<'END'
cd /var/tmp/edge
link=$(networkctl list --no-legend | awk '$5 == "configured" { print $2; exit }')
network=$(sed -n 's/^NETWORK_FILE=//p' "/run/systemd/netif/links/$(cat "/sys/class/net/$link/ifindex")")
dropins=/etc/systemd/network/$(basename "$network").d
mkdir -p "$dropins"
printf '[Link]\nActivationPolicy=manual\nRequiredForOnline=yes\n[DHCPv4]\nUseGateway=no\nUseDNS=no\n[Network]\nIPv6AcceptRA=no\n' >"$dropins/edge.conf"
cat >containers <<'SCRIPT'
#!/bin/sh -e
for name in hub cluster-dns host-dns; do nodelet status $name -o yaml | grep containerID:; done
SCRIPT
# The machine is unreachable until this script exits, so it records its results.
cat >offline <<'SCRIPT'
#!/bin/sh -ex
cd /var/tmp/edge
until nodelet exec hub -- true; do sleep 5; done # on the host network, the stub resolver is reachable
for name in cluster-dns host-dns; do
	until nodelet exec $name -- sh -c '! grep 127.0.0.53 /etc/resolv.conf'; do sleep 5; done
done
until curl -s --max-time 10 "http://$(nodelet services front | awk 'NR == 2 { print $4 }')/cgi-bin/stock" | grep 'In stock'; do sleep 5; done
test -z "$(ip route show default; ip -4 address show "$1")"
./containers >containers.offline
SCRIPT
chmod +x containers offline
cat >/etc/systemd/system/edge-offline.service <<UNIT
[Service]
ExecStart=/usr/bin/timeout 400 /var/tmp/edge/offline $link
ExecStopPost=networkctl up $link
[Install]
WantedBy=multi-user.target
UNIT
cat >/etc/systemd/system/edge-clock.service <<UNIT
[Unit]
DefaultDependencies=no
Before=sysinit.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=date -s "-72 hours"
[Install]
WantedBy=sysinit.target
UNIT
systemctl enable edge-offline edge-clock
END
daily missed '+150 seconds'
reboot_machine
on 'systemctl disable edge-offline edge-clock; test -s /var/tmp/edge/containers.offline || { journalctl -b -u edge-offline -n 40; false; }'
until_shows 'ClockBehind +cronjob/finished' 'nodelet events | grep ClockBehind'
daily created-behind '-5 hours'

step the network comes late
on 'ip netns add lan && ip link add uplink type veth peer name gateway netns lan && ip -n lan link set gateway up'
connect 198.51.100
check_network 198.51.100

step the address and the resolver change
connect 203.0.113
check_network 203.0.113

step the clock is stepped, and only the missed CronJob runs
on 'date -s "+72 hours"'
until_shows 'clock was stepped' 'journalctl -b -u nodelet | grep stepped'
until_shows '0 active, 1 succeeded' 'nodelet status cronjob/missed'
until_shows '0 active, 1 succeeded' 'nodelet status cronjob/finished'
for name in not-due created-behind; do until_shows '0 active, 0 succeeded' "nodelet status cronjob/$name"; done
until_shows '^finished missed$' 'xargs </var/tmp/edge/runs'
on 'bash -eu -s' <<'END'
/var/tmp/edge/containers | diff /var/tmp/edge/containers.offline -
nodelet delete -f /var/tmp/edge/edge.yaml
for name in finished not-due missed created-behind; do nodelet delete cronjob/$name; done
systemctl stop edge-resolver
ip netns delete lan
rm -r /var/tmp/edge /etc/systemd/system/edge-*.service /etc/systemd/network/*.d/edge.conf /run/systemd/network/05-uplink.network
networkctl reload
END
