#!/usr/bin/env bash
# Tests nodelet setup --tune on an untuned Debian 12 machine that is reserved for this test, and measures what it saves.
#
#   VM='ssh root@192.0.2.7' internal/test/vm/tune.sh bin/package
#
# $VM and $VM_BOOT are as in run.sh. If $VM_RUNTIME is a directory with containerd 2.3 or newer and its shim, the period of
# its samples is tested too. The result is written to internal/test/vm/tune-result.txt.
set -euo pipefail
packages=${1:?usage: tune.sh DIR, where the packages are}
result=$(dirname "$0")/tune-result.txt
. "$(dirname "$0")/lib.sh"

note() { printf '         %s\n' "$*" | tee -a "$result.notes"; }
trap 'cat "$result.notes" >>"$result.new"; rm "$result.notes"; finish' EXIT
: >"$result.notes"

# pods N sets the number of pods, each with an exec probe, and waits until they are ready.
pods() {
	on 'nodelet apply -f -' <<END
apiVersion: apps/v1
kind: Deployment
metadata: {name: probed}
spec:
  replicas: $1
  selector: {matchLabels: {app: probed}}
  template:
    metadata: {labels: {app: probed}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: "busybox:1.37", readinessProbe: {exec: {command: ["true"]}, timeoutSeconds: 9}}]
END
	until_shows "probed +$1/$1 " 'nodelet status'
}
shim_count='pgrep -c containerd-shim || true'
# five_pods starts the pods in turn. If a pod's shim does not accept a connection within 100 ms, containerd starts a second shim,
# and loses the pod's sandbox at its next restart. An emulated machine is that slow while it starts several pods.
five_pods() {
	for count in 1 2 3 4 5; do pods $count; done
	test "$(on "$shim_count")" = 5
}
# pss PATTERN prints the proportional set size, in MB, of the processes whose command line matches.
pss() { on "for p in \$(pgrep -f '$1'); do cat /proc/\$p/smaps_rollup; done | awk '/^Pss:/ { kB += \$2 } END { print int(kB / 1024) }'"; }
# used prints the memory of processes and of the kernel that cannot be reclaimed, in kB.
used() { on "awk '/^(AnonPages|Shmem|SUnreclaim|KernelStack|PageTables|Percpu):/ { kB += \$2 } END { print kB }' /proc/meminfo"; }
# written prints the kB that the root file system receives in a minute. It first waits until the journal has stored this login,
# which also gives the kernel the time to merge pages into huge pages.
written() {
	on 'bash -eu -s' <<'END'
shopt -s inherit_errexit # an unreadable counter must not count as 0 kB
total() { sync; awk '{ print int($7 / 2) }' "/sys/dev/block/$(findmnt -rno MAJ:MIN /)/stat"; }
minute() { before=$(total); sleep 60; echo $(($(total) - before)); }
sleep 60
journalctl --sync # otherwise journald syncs five minutes after the boot, which can fall into the measurement
sleep 60
# The kernel logs a timer that a busy host has delayed. That write is not the pods', so the next minute counts instead.
kernel_log=$(dmesg)
kB=$(minute)
if [ "$(dmesg)" = "$kernel_log" ]; then echo "$kB"; else minute; fi
END
}

# measure TITLE reboots, so that every process is new, and sets $memory and $writes.
measure() {
	reboot_machine
	until_shows 'probed +5/5 ' 'nodelet status'
	writes=$(written)
	memory=$(pss '^[^ ]*(/nodelet run|/containerd|/pause)')
	local shims shim_memory with_five
	shims=$(on "$shim_count") shim_memory=$(pss '^[^ ]*/containerd-shim') with_five=$(used)
	pods 0
	until_shows '^0$' "$shim_count"
	note "$1: five pods: $memory MB (PSS), of which $shims shims $shim_memory MB; $writes kB written in a minute;" \
		"removing a pod frees $(((with_five - $(used)) / 5)) kB with kernel memory"
	five_pods
}
containers='ctr -n k8s.io tasks ls | grep RUNNING | sort'

step install nodelet, and run five pods
cat "$packages"/nodelet_*_"$(on dpkg --print-architecture)".deb | on 'cat > /tmp/nodelet.deb'
on 'bash -eu -s' <<END
$(declare -f image)
mkdir -p /var/lib/nodelet/images
image docker.io/library/busybox:1.37 >/var/lib/nodelet/images/busybox.tar
DEBIAN_FRONTEND=noninteractive apt-get install -y /tmp/nodelet.deb
nodelet setup --yes | grep 'note: .*--tune saves memory and disk writes'
cp /etc/containerd/config.toml /root/
END
five_pods

step measure without the tuning
measure untuned
untuned_memory=$memory

step tune, and keep the containers
running=$(on "$containers")
on 'nodelet setup --tune --yes'
test "$(on "$containers")" = "$running"
on 'nodelet check' | (! grep tun)

step measure with the tuning
measure tuned
((writes == 0))

if [ -n "${VM_RUNTIME:-}" ]; then
	step "the period of the samples, with $("$VM_RUNTIME/containerd" --version | cut -d' ' -f1,3)"
	use_newer_runtime
	changes=$(on 'nodelet setup --tune --yes')
	echo "$changes"
	grep -q "stats_collect_period = '1m'" <<<"$changes"
	on 'nodelet check' | (! grep tun)
	on 'nodelet apply --wait -f -' <<<'{apiVersion: v1, kind: Pod, metadata: {name: busy}, spec: {terminationGracePeriodSeconds: 1,
  containers: [{name: main, image: "busybox:1.37", command: [sh, -c, "while :; do :; done"], resources: {limits: {cpu: 300m}}}]}}'
	wait_seconds=40 until_shows 'busy +(2[5-9]|3[0-4])[0-9]m' 'nodelet top' # before containerd has two samples
	on 'nodelet delete pod/busy'
fi

step undo only the tuning
on 'nodelet setup --tune --undo --yes'
on 'cmp /root/config.toml /etc/containerd/config.toml && grep "\[always\]" /sys/kernel/mm/transparent_hugepage/enabled'
on '! grep -a XDG_RUNTIME_DIR "/proc/$(systemctl show -P MainPID containerd)/environ" && ! ls /etc/tmpfiles.d/*nodelet*'
until_shows 'probed +5/5 ' 'nodelet status'

# Last, so that a miss does not hide the other steps: the untuned figure varies with the pages that the kernel has merged.
step the tuning saves at least 20 % of the memory
((memory * 100 <= untuned_memory * 80))

step passed
