# shellcheck shell=bash disable=SC2154 # demo.sh sets action and dir
# The checks of demo.sh. Each returns, or exits with the reason and a remedy.

# This file identifies a directory that the demo may delete.
marker=.nodelet-demo
target=demo
if [ "$action" != up ]; then target=demo-$action; fi

fail() {
	echo "demo: $*" >&2
	exit 1
}

has() { command -v "$1" >/dev/null; }

require_util_linux() {
	local program
	for program; do has "$program" || fail "cannot find $program: install util-linux"; done
}

check_directory() {
	# The longest socket's path must fit into 107 bytes, and the printed commands do not quote the directory.
	[[ $dir =~ ^/[A-Za-z0-9_./-]{1,63}$ ]] || fail "cannot use $dir: DEMO_DIR must have at most 64 letters, digits and characters of _./-"
	[ -e "$dir" ] || [ -L "$dir" ] || return 0
	if [ -L "$dir" ] || [ ! -d "$dir" ]; then fail "cannot use $dir: it is not a directory; set DEMO_DIR to another path"; fi
	[ -O "$dir" ] || fail "cannot use $dir: it belongs to $(stat -c %U "$dir"); run make $target as that user, or set DEMO_DIR to another path"
	if [ -e "$dir/$marker" ] || [ -e "$dir/containerd/rig.json" ]; then return; fi # nodelet 0.3 wrote no marker
	[ -z "$(ls -A "$dir")" ] || fail "cannot use $dir: it has files that are not the demo's; set DEMO_DIR to a new directory"
}

# has_recent_go accepts Go 1.21 and later, which download the toolchain that go.mod requires.
has_recent_go() {
	[[ $(GOTOOLCHAIN=local go env GOVERSION 2>/dev/null) =~ go1\.([0-9]+) ]] && ((BASH_REMATCH[1] >= 21))
}

check_go() {
	has_recent_go && return
	PATH=/usr/local/go/bin:$PATH # sudo resets PATH
	has_recent_go && return
	local remedy="see https://go.dev/doc/install"
	if [ -n "${SUDO_USER:-}" ]; then remedy="sudo resets PATH, so run: sudo env \"PATH=\$PATH\" make $target"; fi
	fail "Go $(sed -n 's/^go //p' go.mod) or later must be in PATH; $remedy"
}

check_root() {
	require_util_linux unshare mount
	local reason
	reason=$(unshare --mount --net true 2>&1) ||
		fail "root cannot create namespaces here ($reason), so containerd cannot run pods. A container must be privileged."
}

# Ubuntu's AppArmor policy allows the namespace but no privileges in it, so the check also mounts.
check_user_namespaces() {
	require_util_linux unshare nsenter mount
	local reason
	reason=$(unshare --user --map-root-user --mount mount -n -t tmpfs tmpfs /tmp 2>&1) ||
		fail "this system forbids user namespaces ($reason), which the demo needs without root. Run: sudo make demo"
}

# check_file_system tries what the demo will do in its directory: run programs and, as root, mount overlays.
check_file_system() {
	local parent=$dir trial problem=
	while [ ! -e "$parent" ]; do parent=$(dirname "$parent"); done
	trial=$(mktemp -d "$parent/nodelet-check.XXXXXX" 2>/dev/null) || fail "cannot write to $parent: set DEMO_DIR to another path"
	mkdir "$trial"/{lower,upper,work,merged}
	install /dev/null "$trial/program"
	if [ ! -x "$trial/program" ]; then
		problem="is mounted with noexec"
	elif [ $EUID = 0 ] && ! can_mount_overlay "$trial"; then
		problem="cannot hold containerd's overlay mounts"
	fi
	rm -r "$trial"
	[ -z "$problem" ] || fail "cannot use $dir: its file system ($(stat -f -c %T "$parent")) $problem." \
		"Choose a directory on ext4, XFS or tmpfs, as in: make $target DEMO_DIR=/mnt/nodelet-demo"
}

# On some file systems the mount succeeds but is read-only.
can_mount_overlay() {
	unshare --mount sh -c "mount -n -t overlay -o lowerdir=$1/lower,upperdir=$1/upper,workdir=$1/work overlay $1/merged &&
		touch $1/merged/file" 2>/dev/null
}

# first_existing and its callers follow internal/test/testenv/preconditions.go.
first_existing() {
	local path
	for path; do if [ -e "$path" ]; then echo "$path" && return; fi; done
	return 1
}

has_cni_plugins() {
	local bridge plugin
	bridge=$(first_existing /usr/lib/cni/bridge /usr/libexec/cni/bridge /opt/cni/bin/bridge) || return
	for plugin in host-local loopback portmap; do [ -x "${bridge%/*}/$plugin" ] || return; done
}

has_static_busybox() {
	local busybox
	busybox=$(first_existing /bin/busybox /usr/sbin/busybox) && ! ldd "$busybox" 2>/dev/null | grep -q '=>'
}

# missing_programs prints a line for each: its Debian package, and its name.
missing_programs() {
	local pair
	for pair in containerd:{containerd,ctr,containerd-shim-runc-v2} runc:runc iptables:iptables nftables:nft iproute2:ip; do
		has "${pair#*:}" || echo "${pair%:*} ${pair#*:}"
	done
	has_cni_plugins || echo "containernetworking-plugins the CNI plugins (in /usr/lib/cni, /usr/libexec/cni or /opt/cni/bin)"
	has_static_busybox || echo "busybox-static a statically linked /bin/busybox"
}

# check_runtime_programs looks for programs and not for packages, because Debian's containerd would replace Docker's.
check_runtime_programs() {
	local packages
	mapfile -t packages < <(missing_programs | cut -d ' ' -f 1 | sort -u)
	if [ ${#packages[@]} != 0 ] && has apt-get; then
		echo "==> installing ${packages[*]}"
		apt-get update -q
		DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "${packages[@]}"
	fi
	[ -z "$(missing_programs)" ] || fail "install these programs, or run make demo without root, which simulates the containers:" \
		$'\n'"$(missing_programs | sed 's/^[^ ]*/ /')"
}
