#!/usr/bin/env bash
# sidecars.sh DIR builds the CSI sidecars from Go modules into DIR. It skips the programs that it has built from these versions.
set -euo pipefail
root=$(cd "$(dirname "$0")/../../.." && pwd)
mkdir -p "$1/sidecars"
cd "$1/sidecars"
export GOWORK=off CGO_ENABLED=0 GOFLAGS="${GOFLAGS:-} -mod=mod"

modules=(
	node-driver-registrar@v1.3.1-0.20261123145223-94d9281501c9
	external-provisioner/v6@v6.4.1
	external-attacher/v4@v4.13.1
	external-resizer/v2@v2.3.1
)
# go install refuses their replace directives. Starting from nodelet's requirements reuses part of the build cache.
cp "$root"/go.{mod,sum} .
go mod edit -module sidecars -replace "golang.org/x/sys=$(go list -m -f '{{.Path}}@{{.Version}}' golang.org/x/sys)" \
	"${modules[@]/#/-require=github.com/kubernetes-csi/}"
for module in "${modules[@]}"; do
	name=${module%%[/@]*}
	name=csi-${name#external-}
	if [ -x "../$name" ] && grep -qsxF "$module" "$name.version"; then continue; fi
	echo "==> building $name"
	go build -ldflags '-s -w' -o "../$name" "github.com/kubernetes-csi/${module%@*}/cmd/$name"
	echo "$module" >"$name.version"
done
