#!/usr/bin/env bash
# packages.sh NFPM VERSION DIR       builds .deb, .rpm and .tar.gz for amd64 and arm64
# packages.sh NFPM VERSION DIR ARCH  builds only the .deb and .rpm for ARCH
#
# The package nodelet contains the files of `make install`; nodelet-kubelet has no architecture.
# Builds are reproducible.
set -euo pipefail
nfpm=$1 version=$2 out=$3 only=${4:-}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)

if [ "$(git rev-parse --is-shallow-repository)" = true ]; then
	echo "The version of a package counts the commits, and this clone lacks some: run git fetch --unshallow" >&2
	exit 1
fi
# A hyphen would begin the package's revision. With a tilde, VERSION=v1.2.0-rc.1 is older than 1.2.0.
PACKAGE_VERSION=$(sed -E 's/^v//; s/-(alpha|beta|rc)/~\1/; s/-/+/; s/-/./g' <<<"$version")
# dpkg requires a digit first, which VERSION=test lacks.
[[ $PACKAGE_VERSION == [0-9]* ]] || PACKAGE_VERSION=0.0.0+$PACKAGE_VERSION
export SOURCE_DATE_EPOCH PACKAGE_VERSION

run_make() { make --no-print-directory VERSION="$version" "$@" >"$work/log" || { cat "$work/log" >&2; return 1; }; }
# Distribution packages install into /usr, and the archive into /usr/local.
run_make install BIN="$work/bin" DESTDIR="$work/package" PREFIX=/usr
run_make install BIN="$work/bin" DESTDIR="$work/archive" PREFIX=/usr/local
find "$work/package/usr/share/man" -type f -exec gzip -9n {} +
# Configuration files are listed separately.
mv "$work/package/etc/nodelet/config.yaml" "$work/package-config.yaml"

package() { # CONFIG
	for format in deb rpm; do
		"$nfpm" package --config "$1" --packager $format --target "$out" >"$work/log" || { cat "$work/log" >&2; exit 1; }
	done
}

mkdir -p "$out"
rm -f "$out"/nodelet[-_]* # of other versions
for ARCH in ${only:-amd64 arm64}; do
	export ARCH TREE=$work/package
	GOARCH=$ARCH run_make build BIN="$work/bin-$ARCH"
	install -m 0755 "$work/bin-$ARCH/nodelet" "$work/package/usr/bin/nodelet"
	install -m 0755 "$work/bin-$ARCH/nodelet" "$work/archive/usr/local/bin/nodelet"
	find "$work" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
	package cmd/nodelet/packaging/nfpm.yaml
	[ -z "$only" ] || continue
	name=nodelet-$PACKAGE_VERSION-linux-$ARCH
	tar -C "$work/archive" --sort=name --owner=0 --group=0 --numeric-owner --transform "s|^\.|$name|" -cf - . | gzip -9n >"$out/$name.tar.gz"
done
package cmd/nodelet/packaging/kubelet/nfpm.yaml
ls -l "$out"
