#!/usr/bin/env bash
# Runs on the machine: compares the metrics of the idle container web with the files of its cgroup.
set -euo pipefail
cd "$(mktemp -d)"
for path in metrics/cadvisor metrics/resource stats/summary; do
	curl -sSfk --cert /root/admin.pem "https://127.0.0.1:10250/$path" >"${path#*/}"
done
cgroup=/sys/fs/cgroup$(cut -d: -f3 "/proc/$(pidof httpd)/cgroup")
[[ $cgroup = /sys/fs/cgroup/kubepods.slice/kubepods-pod*.slice/cri-containerd-*.scope ]]

field() { awk -v key="$2" '$1 == key { print $2 }' "$cgroup/$1"; }
# series FILE NAME is the largest value of a series of the container.
series() { sed -n "s/^$2{.*container=\"web\".*} \([^ ]*\).*/\1/p" "$1" | sort -g | tail -1; }
summary() { tr -d ' \n' <summary | grep -oP "\"name\":\"web\",\"startTime\".*?\"$1\":\K[0-9]+"; }
status=0
# near WHAT GOT WANT allows a difference of 20 %.
near() {
	echo "$1: $2, the kernel has $3"
	awk "BEGIN { exit !($3 > 0 && ${2:-0} >= 0.8 * $3 && ${2:-0} <= 1.2 * $3) }" || status=1
}

cpu=$(field cpu.stat usage_usec)
working_set=$(($(<"$cgroup/memory.current") - $(field memory.stat inactive_file)))
for file in cadvisor resource; do
	near "$file CPU" "$(series $file container_cpu_usage_seconds_total)" "${cpu}e-6"
	near "$file working set" "$(series $file container_memory_working_set_bytes)" $working_set
done
near 'cadvisor RSS' "$(series cadvisor container_memory_rss)" "$(field memory.stat anon)"
near 'cadvisor cache' "$(series cadvisor container_memory_cache)" "$(field memory.stat file)"
near 'cadvisor throttling' "$(series cadvisor container_cpu_cfs_throttled_periods_total)" "$(field cpu.stat nr_throttled)"
near 'cadvisor writes' "$(series cadvisor container_fs_writes_bytes_total)" "$(grep -oP 'wbytes=\K[0-9]+' "$cgroup/io.stat" | sort -n | tail -1)"
near 'summary CPU' "$(summary usageCoreNanoSeconds)" "${cpu}e3"
near 'summary working set' "$(summary workingSetBytes)" $working_set
near 'node CPU' "$(awk '$1 == "node_cpu_usage_seconds_total" { print $2 }' resource)" "$(cgroup=/sys/fs/cgroup field cpu.stat usage_usec)e-6"
exit $status
