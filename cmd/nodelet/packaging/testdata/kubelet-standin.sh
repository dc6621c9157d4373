#!/usr/bin/env bash
# Prints a package kubelet that handles its unit as debhelper does: removal masks the unit, and a
# purge deletes its links.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir" "$dir.deb"' EXIT
umask 022
cd "$dir"
chmod 0755 .
put() { install -D -m "$1" /dev/stdin "$2"; }
put 0644 usr/lib/systemd/system/kubelet.service <<<$'[Service]\nExecStart=/usr/bin/kubelet\n[Install]\nWantedBy=multi-user.target'
put 0644 DEBIAN/control <<<$'Package: kubelet\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: stand-in'
put 0755 DEBIAN/postinst <<<$'#!/bin/sh\ndeb-systemd-helper unmask kubelet.service; deb-systemd-helper enable kubelet.service'
put 0755 DEBIAN/postrm <<'END'
#!/bin/sh
case $1 in
remove) deb-systemd-helper mask kubelet.service ;;
purge) deb-systemd-helper purge kubelet.service; deb-systemd-helper unmask kubelet.service ;;
esac
END
dpkg-deb --root-owner-group --build . "$dir.deb" >&2
cat "$dir.deb"
