#!/usr/bin/env bash
# Prints the version of the checkout that you stand in, such as v0.2.0+1730.g5e2a91c.
#
# The number of commits grows with each one, so dpkg and rpm sort every later build higher. Tags play no part: a clone may lack them.
set -euo pipefail
git() { command git -c safe.directory="$PWD" "$@" 2>/dev/null; }
version=v$(sed -n 's/^const release = "\(.*\)"$/\1/p' cmd/nodelet/version.go)
if count=$(git rev-list --count HEAD); then
	version+=+$count.g$(git rev-parse --short=7 HEAD)
	git diff --quiet HEAD || version+=.dirty
fi
echo "$version"
