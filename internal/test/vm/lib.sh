# Helpers of the scripts in this directory. Set $packages and $result first: the steps are recorded in $result on exit.
# A script that installs no package sets $build, the name of the build under test, instead of $packages.
# shellcheck shell=bash
: "${VM:?set it to a command prefix that runs commands on the machine, such as ssh root@HOST}"
: "${result:?}"
build=${build:-$(basename "${packages:?}"/nodelet_*_amd64.deb .deb)}
wait_seconds=${PATIENCE:-300} # an emulated machine is slow
began=$SECONDS title=

on() { $VM "$@"; }
# step TITLE records the previous step as passed and starts the next.
step() {
	if [ -n "$title" ]; then printf '%5d s  %s\n' $((SECONDS - began)) "$title" >>"$result.new"; fi
	title=$* began=$SECONDS
	printf '\n==> %s\n' "$title"
}
# until_shows REGEXP COMMAND retries the command until it succeeds and its output matches.
until_shows() {
	local want=$1 end=$((SECONDS + wait_seconds)) out=
	shift
	until out=$(on "$@" 2>&1) && grep -Eq "$want" <<<"$out"; do
		if ((SECONDS > end)); then
			printf 'timed out waiting for %s in the output of %s:\n%s\n' "$want" "$*" "$out" >&2
			on 'nodelet status; nodelet events | tail -30' >&2 || true
			exit 1
		fi
		sleep 2
	done
	echo "$out"
}
boot() { if [ -n "${VM_BOOT:-}" ]; then $VM_BOOT; fi; }
reboot_machine() {
	local id
	id=$(on 'cat /proc/sys/kernel/random/boot_id')
	on 'systemctl reboot' || true
	boot
	until_shows "^[0-9a-f-]{36}$" "grep -v $id /proc/sys/kernel/random/boot_id"
}
# use_newer_runtime copies the programs in $VM_RUNTIME to /opt/newer, and runs that containerd until the next reboot.
use_newer_runtime() {
	tar -C "$VM_RUNTIME" -cf - . | on 'mkdir /opt/newer && tar -C /opt/newer --no-same-owner -xf -'
	on 'bash -eu -s' <<'END'
mkdir -p /run/systemd/system/containerd.service.d
printf '[Service]\nEnvironment=PATH=/opt/newer:/usr/sbin:/usr/bin\nExecStart=\nExecStart=/opt/newer/containerd\n' > /run/systemd/system/containerd.service.d/newer.conf
systemctl daemon-reload
systemctl restart containerd
END
}
# example GUIDE LANGUAGE prints the first code block of a guide in that language, for root.
example() {
	awk -v fence='```'"$2" 'inside && $0 == "```" { exit } inside; $0 == fence { inside = 1 }' \
		"$(dirname "$0")/../../../docs/$1.md" | sed 's/^sudo //'
}
# image NAME [PROGRAM...] prints the archive of an image with busybox, the programs and their libraries.
# Its default command sleeps, so it can also be a sandbox image.
image() (
	name=$1 dir=$(mktemp -d)
	shift
	trap 'rm -r "$dir"' EXIT
	mkdir -p "$dir"/root/{bin,etc,tmp,usr/local}
	ln -s ../../bin "$dir/root/usr/local/bin" # kubeadm starts kube-proxy by this path
	cp "$(command -v busybox)" "$@" "$dir/root/bin/"
	printf 'tcp 6\nudp 17\n' >"$dir/root/etc/protocols" # without it, a restarted kube-proxy deletes its own nftables elements
	cd "$dir" || exit
	for applet in $(busybox --list); do [ -e "root/bin/$applet" ] || ln -s busybox "root/bin/$applet"; done
	# A position-independent program needs the loader even if it has no libraries.
	if (($#)); then { ldd /bin/sh "$@" 2>&1 || true; } | grep -o '/[^ ]*\.so[^ ]*' | sort -u | xargs cp -L --parents -t root; fi
	tar -C root -cf layer.tar .
	printf '{"os":"linux","architecture":"%s","config":{"Env":["PATH=/bin"],"Cmd":["sleep","2147483647"]},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
		"$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')" "$(sha256sum layer.tar | cut -d' ' -f1)" >config.json
	printf '[{"Config":"config.json","RepoTags":["%s"],"Layers":["layer.tar"]}]' "$name" >manifest.json
	tar -cf - manifest.json config.json layer.tar
)

finish() {
	{
		date +'%F'
		echo "$build"
		echo "$machine"
		cat "$result.new"
		if [ "$title" != passed ]; then echo "failed:  $title"; fi
	} >"$result"
	rm "$result.new"
	cat "$result"
}
machine=$(on '. /etc/os-release; echo "$PRETTY_NAME, Linux $(uname -r), containerd $(containerd --version | cut -d" " -f3)"')
: >"$result.new"
trap finish EXIT
