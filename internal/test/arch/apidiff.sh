#!/usr/bin/env bash
# apidiff.sh APIDIFF          compares the public packages with those of each release
# apidiff.sh APIDIFF RELEASE  records them as a release
#
# Run it in the module's root. Releases are checked in as export data, so no old source is built.
set -euo pipefail
apidiff=$1 api=$(dirname "$0")/testdata/api module=$(go list -m)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

if [ $# = 2 ]; then export GOFLAGS=-trimpath; fi
go list -f '{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}' ./... | grep -v /internal/ | while read -r package; do
	file=$tmp/new/${package#"$module"/}.api
	mkdir -p "${file%/*}"
	"$apidiff" -w "$file" "$package"
done
if [ $# = 2 ]; then
	tar -C "$tmp/new" --sort=name --mtime=@0 --owner=0 --group=0 -cJf "$api/$2.tar.xz" .
	exit
fi

for archive in "$api"/*.tar.xz; do
	release=$(basename "$archive" .tar.xz)
	mkdir "$tmp/$release"
	tar -C "$tmp/$release" -xf "$archive"
	find "$tmp/$release" -type f -printf '%P\n' | while read -r file; do
		if [ -e "$tmp/new/$file" ]; then
			"$apidiff" -incompatible "$tmp/$release/$file" "$tmp/new/$file"
		else
			echo '- *: removed'
		fi | sed -n "s|$module/||g; s|^- |$release ${file%.api}.|p"
	done
done | sort >"$tmp/found"

if ! sed '/^#/d; /^$/d' "$api/exceptions.txt" | sort | diff - "$tmp/found"; then
	echo "Lines with > break a released Go API. Lines with < are obsolete in $api/exceptions.txt." >&2
	exit 1
fi
