# replace.sh DIR is the body of TestRealKubeletPackageTakesOverTheUnit. It replaces /etc, /run, /var and the units.
# shellcheck shell=bash
set -euxo pipefail
[ "$(readlink /proc/self/ns/mnt)" != "$(readlink /proc/$PPID/ns/mnt)" ]
source=$PWD
cd "$1"
umask 022
mkdir -p package/{DEBIAN,usr/lib/systemd/system} etc/systemd/system run var/lib/dpkg units
install "$source"/kubelet/deb/* package/DEBIAN
cp "$source/kubelet/kubelet.service" package/usr/lib/systemd/system
printf '%s\n' 'Package: nodelet-kubelet' 'Version: 1' 'Architecture: all' 'Maintainer: test' 'Description: test' \
	'Conflicts: kubelet' 'Replaces: kubelet' >package/DEBIAN/control
dpkg-deb --build package var/ours.deb
"$source/testdata/kubelet-standin.sh" >var/theirs.deb
cp -a /etc/{passwd,group,alternatives} etc
touch units/multi-user.target # keeps dpkg from removing the directory
for dir in etc run var; do mount --bind $dir /$dir; done
mount --bind units /usr/lib/systemd/system

replace() {
	dpkg --install /var/theirs.deb
	dpkg --install /var/ours.deb
	[ "$(systemctl is-enabled kubelet)" = enabled ]
}
replace
dpkg --remove nodelet-kubelet
replace # this time postinst gets a previous version
dpkg --purge kubelet
[ "$(systemctl is-enabled kubelet)" = enabled ]

systemctl disable kubelet
dpkg --install /var/ours.deb
[ "$(systemctl is-enabled kubelet)" = disabled ]
systemctl enable kubelet
dpkg --purge nodelet-kubelet
[ -z "$(find /etc /var -name 'kubelet.service*')" ]
