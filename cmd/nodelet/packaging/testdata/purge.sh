# purge.sh SCENARIO DIR is the body of TestRealPurgeKeepsClaims. It replaces /etc, /run and /var.
# shellcheck shell=bash
set -euxo pipefail
[ "$(readlink /proc/self/ns/mnt)" != "$(readlink /proc/$PPID/ns/mnt)" ]
scenario=$1 root=/var/lib/nodelet scripts=$PWD/deb
cd "$2"
umask 022
mkdir -p package/{DEBIAN,etc/nodelet/manifests,var/lib/nodelet} etc run var/lib/dpkg var/'data disk'
install "$scripts"/{prerm,postrm} package/DEBIAN
printf '%s\n' 'Package: nodelet' 'Version: 1' 'Architecture: all' 'Maintainer: test' 'Description: test' >package/DEBIAN/control
dpkg-deb --build package var/nodelet.deb
cp -a /etc/{passwd,group,alternatives} etc
# isolate.sh hides an installed nodelet with these mounts. postrm would find them in mountinfo, also when they are covered.
for dir in /etc/nodelet $root; do if mountpoint -q "$dir"; then umount --lazy "$dir"; fi; done
for dir in etc run var; do mount --bind $dir /$dir; done
mount --make-shared /var # as under systemd
cd /var

disk() { mkdir -p "$1" && mount -t tmpfs -o size=1m disk "$1"; }
bind() { mkdir -p "$2" && mount --rbind "$1" "$2"; }
keep() { mkdir -p "${1%/*}" && echo "$1" >"$1" && md5sum "$(realpath "$1")" >>sums; }

case $scenario in
mountpoint | busy) disk $root ;;
symlink) ln -s '/var/data disk' $root ;;
disks) disk $root/claims && disk $root/images && disk /etc/nodelet/manifests ;;
esac
dpkg --install nodelet.deb
root=$(realpath $root)
touch "$root"/{state.db,state.db.corrupt-1,state.db.new,cluster-version,host-paths,lock} /etc/nodelet/manifests/web.yaml
pod=$root/pods/uid
disk "$pod/volumes/secret"

if [ "$scenario" = unused ]; then
	mkdir -p "$root"/{claims,plugins_registry,csi-volumes/record} /var/lib/kubelet/{device-plugins,pod-resources,plugins_registry}
	mkdir -p /etc/systemd/system/multi-user.target.wants
	touch /etc/systemd/system/{.,multi-user.target.wants}/nodelet-forward.service
	mkdir /etc/systemd/logind.conf.d
	touch /etc/systemd/logind.conf.d/{99-nodelet,zz-nodelet,site}.conf
	dpkg --purge nodelet
	[ "$(ls /etc/systemd/logind.conf.d)" = site.conf ]
	[ -z "$(find /etc -name nodelet-forward.service)" ]
	[ ! -e "$root" ]
	[ ! -e /var/lib/kubelet ]
	exit
fi

keep /var/lib/kubelet/config.yaml && mkdir /var/lib/kubelet/device-plugins
disk /var/host/nested
for file in "$root"/{claims/{.index,default/{db/{.hidden,sub/rows},db.tgz}},backup.tgz} /var/host/{file,nested/file}; do keep "$file"; done
bind "$root/claims/default/db/sub" "$pod/subpaths/claim 1"
bind /var/host "$pod/subpaths/host"
ln -s "$root/claims" "$pod/link"
case $scenario in
busy) exec 3<"$pod/subpaths/claim 1/rows" ;;
disks) keep "$root/images/app.tar" && keep /etc/nodelet/manifests/web.yaml ;;
esac

dpkg --purge nodelet | tee out
md5sum --check sums
grep -F "is kept in $root/claims" out
[ -z "$(dpkg-query --show)" ]
if [ "$scenario" = symlink ]; then exec grep -F 'dpkg removes the link' out; fi
[ -z "$(find "$root" -name 'state.db*' -o -name cluster-version -o -name host-paths)" ]
if [ "$scenario" = busy ]; then grep -F "kept $root/pods," out; else [ ! -e "$root/pods" ]; fi
if [ "$scenario" = disks ]; then grep -F 'kept /etc/nodelet,' out; else [ ! -e /etc/nodelet ]; fi
