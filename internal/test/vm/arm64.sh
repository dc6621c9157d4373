#!/usr/bin/env bash
# Tests the arm64 build on an emulated Debian 13, with the checks in guest/checks.sh.
#
#   internal/test/vm/arm64.sh bin/package-arm64
#
# Unlike the other scripts, this one builds and boots its own machine, which has no network card. It needs root, mmdebstrap,
# qemu-system-arm, e2fsprogs, kmod, cpio and xz-utils. The packages are only unpacked, because their scripts cannot run on another
# architecture. The machine therefore has no systemd, and guest/init.sh starts the services.
#
# The result is written to internal/test/vm/arm64-result.txt.
set -euo pipefail
packages=${1:?usage: arm64.sh DIR, where the packages are}
here=$(dirname "$0")
result=$here/arm64-result.txt
package=$(ls "$packages"/nodelet_*_arm64.deb)
work=$(mktemp -d)
root=$work/root
trap 'rm -rf "$work"' EXIT

echo "==> unpack Debian 13"
# Use this machine's mirror. If it has none for Debian, mmdebstrap uses its default.
mirror=$(apt-get indextargets --format '$(REPO_URI)' | sed -n 's|/debian/$|/debian|p' | sort -u | sed -n 1p)
mmdebstrap --variant=extract --arch=arm64 \
	--include=base-files,bash,dash,coreutils,findutils,grep,sed,tar,libc-bin,mount,util-linux,kmod,linux-image-cloud-arm64 \
	--include=containerd,runc,containernetworking-plugins,iproute2,iptables,nftables,busybox-static \
	trixie "$root" ${mirror:+"$mirror"}
dpkg-deb -x "$package" "$root"
mkdir "$root/test"
cp -r "$here/lib.sh" "$here/guest" "$root/test/"

# Create the files that an installation would have created.
kernel=$(basename "$root"/usr/lib/modules/*)
depmod -b "$root" "$kernel"
for program in ip{,6}tables{,-save,-restore}; do ln -s xtables-nft-multi "$root/usr/sbin/$program"; done
echo 'root:x:0:0::/root:/bin/bash' >"$root/etc/passwd"
echo 'root:x:0:' >"$root/etc/group"
echo '127.0.0.1 localhost arm64' >"$root/etc/hosts"
echo 'nameserver 192.0.2.1' >"$root/etc/resolv.conf"
mke2fs -q -t ext4 -d "$root" "$work/disk" 4G

echo "==> build an initrd that mounts the disk"
mkdir -p "$work"/initrd/{dev,root}
cp "$root/usr/bin/busybox" "$work/initrd/"
{
	echo '#!/busybox sh'
	modprobe -d "$root" -S "$kernel" --show-depends -a virtio_pci virtio_blk ext4 | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' |
		while read -r module; do
			name=$(basename "$module" .xz)
			xz -dcf "$module" >"$work/initrd/$name"
			echo "/busybox insmod /$name"
		done
	echo '/busybox mount -t devtmpfs dev /dev && /busybox mount -t ext4 /dev/vda /root && /busybox mount --move /dev /root/dev'
	echo 'exec /busybox switch_root /root /test/guest/init.sh'
} >"$work/initrd/init"
chmod +x "$work/initrd/init"
(cd "$work/initrd" && find . | cpio --quiet -o -H newc) >"$work/initrd.cpio"

echo "==> boot"
# With panic=-1 and -no-reboot, QEMU also exits if the first process fails. The kernel passes PATIENCE to that process.
timeout --foreground 1h qemu-system-aarch64 -M virt -cpu cortex-a72 -smp 2 -m 2G -no-reboot \
	-nodefaults -nic none -display none -serial stdio -drive "file=$work/disk,format=raw,if=virtio" \
	-kernel "$root/boot/vmlinuz-$kernel" -initrd "$work/initrd.cpio" \
	-append "console=ttyAMA0 quiet panic=-1 PATIENCE=${PATIENCE:-300}" </dev/null || true

# The machine does not unmount its disk, and debugfs does not replay the journal.
e2fsck -p -E journal_only "$work/disk" >/dev/null
# guest_file PATH prints a file of the machine, or nothing if the file does not exist.
guest_file() { debugfs -R "cat $1" "$work/disk" 2>/dev/null; }
guest_file /result >"$result"
if [ ! -s "$result" ]; then
	printf '%s\n' "$(date +%F)" "$(basename "$package" .deb)" "failed:  the machine stopped without a result" | tee "$result"
fi
[ -n "$(guest_file /passed)" ]
