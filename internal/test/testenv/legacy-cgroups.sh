#!/usr/bin/env bash
# Turns hybrid cgroups, which crun rejects, into cgroup v1 alone. Run it only in a private mount namespace.
# The mount point must disappear too, or crun writes ordinary files into it.
set -euo pipefail
mountpoint -q /sys/fs/cgroup/unified || exit 0
new=$(mktemp -d)
mount -n -t tmpfs -o mode=755 tmpfs "$new"
for dir in /sys/fs/cgroup/*; do
	if [ -L "$dir" ]; then
		cp -P "$dir" "$new"
	elif [ "${dir##*/}" != unified ]; then
		mount -n --mkdir --bind "$dir" "$new/${dir##*/}"
	fi
done
umount -n --lazy /sys/fs/cgroup
mount -n --move "$new" /sys/fs/cgroup
rmdir "$new"
