#!/usr/bin/env bash
# usage: demo.sh up|down|hot DIR, in the root of the repository
# Implements make demo, make demo-down and make demo-hot: checks the machine, builds the programs into DIR and runs the demo's program.
# The checks are not part of that program, because compiling it downloads modules and takes minutes.
set -euo pipefail
action=$1 dir=$(realpath -ms "$2")
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin
# shellcheck source=checks.sh
. "$(dirname "$0")/checks.sh"

build() {
	echo "==> building nodelet; the first build takes some minutes"
	make demo-build DEMO_DIR="$dir"
}

# mention_other_demo names a demo that make demo-down leaves alone, because it was started with sudo, or without.
mention_other_demo() {
	if [ $EUID != 0 ] && [ -d "${dir%-"$EUID"}" ] && [ "${dir%-"$EUID"}" != "$dir" ]; then
		echo "==> root has a demo in ${dir%-"$EUID"}: remove it with sudo make demo-down"
	elif [ -n "${SUDO_UID:-}" ] && [ -d "$dir-$SUDO_UID" ]; then
		echo "==> you have a simulated demo in $dir-$SUDO_UID: remove it with make demo-down, without sudo"
	fi
}

down() {
	mention_other_demo
	if [ ! -e "$dir" ]; then
		echo "==> there is no demo in $dir"
		return
	fi
	check_directory
	if [ -d "$dir/containerd" ] && [ ! -x "$dir/bin/demo" ]; then # the demo of nodelet 0.3
		check_go
		build
	fi
	if [ -x "$dir/bin/demo" ]; then exec "$dir/bin/demo" down "$dir"; fi
	rm -r "$dir" # the build did not finish, so nothing was started
	echo "==> removed $dir"
}

if [ "$action" = down ]; then
	down
	exit
fi

check_directory
check_go
if [ $EUID = 0 ]; then
	check_root
	check_file_system
	check_runtime_programs
elif [ "$action" = hot ]; then
	fail "make demo-hot measures real containers, so it needs root: run sudo make demo-hot"
else
	check_user_namespaces
	check_file_system
fi
if [ ! -d "$dir" ]; then mkdir -p "${dir%/*}/" && mkdir -m 0711 "$dir"; fi
touch "$dir/$marker"
build
exec "$dir/bin/demo" "$action" "$dir"
