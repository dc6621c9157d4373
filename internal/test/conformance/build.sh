#!/usr/bin/env bash
# build.sh DIR [COMPONENT] builds Kubernetes, its end-to-end suite and the programs of the suite's images from Go modules
# into DIR, or only coredns or one component of Kubernetes. It skips the programs that it has built from these versions.
set -euo pipefail
kubernetes=v1.37.3 coredns=v1.14.6
here=$(cd "$(dirname "$0")" && pwd)
built=built-$kubernetes-$coredns
# Other versions start from an empty module. The layers of the suite's images contain the old programs.
if [ ! -d "$1/module/$built" ]; then rm -rf "$1/module" "$1/layers"; fi
mkdir -p "$1/module/$built"
cd "$1/module"
# The last flag turns inlining back on, because the benchmark measures this kubelet.
export GOWORK=off CGO_ENABLED=0 GOFLAGS="${GOFLAGS:-} -mod=mod -gcflags=all=-dwarf=false"

# Kubernetes refers to its staging modules by relative paths, which the module proxy does not serve.
if [ ! -e go.sum ]; then
	rm -f go.mod
	go mod init conformance
	go mod edit -require "k8s.io/kubernetes@$kubernetes"
	source=$(go -C / mod download -json "k8s.io/kubernetes@$kubernetes" | sed -n 's/.*"Dir": "\(.*\)".*/\1/p')
	sed -nE 's|^\s*(k8s\.io/\S+) => \./staging.*|\1|p' "$source/go.mod" |
		xargs -I{} go mod edit -replace "{}={}@v0.${kubernetes#v1.}"
	ln -sfn "$source" ../source
fi

# Without a version, kubeadm and the specs take every component for v0.0.0.
flags="-s -w"
for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
	flags+=" -X $package.gitVersion=$kubernetes -X $package.gitMajor=1 -X $package.gitMinor=$(cut -d. -f2 <<<$kubernetes)"
	flags+=" -X $package.gitTreeState=clean -X $package.gitCommit=$(printf %040d 0)"
done

# build NAME PACKAGE [COMMAND...]
build() {
	local name=$1 package=$2
	shift 2
	if [ -x "../$name" ] && [ -e "$built/$name" ]; then return; fi
	echo "==> building $name"
	go "${@:-build}" -ldflags "$flags" -o "../$name" "$package"
	touch "$built/$name"
}

build_coredns() {
	go mod edit -require "github.com/coredns/coredns@$coredns"
	cp "$here/coredns.go.txt" coredns.go
	build coredns ./coredns.go
}
if [ "${2:-}" = coredns ]; then
	build_coredns
	exit
fi

for name in ${2:-kube-apiserver kube-controller-manager kube-scheduler kube-proxy kubeadm kubectl kubelet}; do
	build "$name" "k8s.io/kubernetes/cmd/$name"
done
[ $# -eq 1 ] || exit 0
for name in agnhost nonewprivs; do
	build $name k8s.io/kubernetes/test/images/$name
done
build e2e.test k8s.io/kubernetes/test/e2e test -c -vet=off

# These come last: they raise module versions, which invalidates the build cache.
build ginkgo github.com/onsi/ginkgo/v2/ginkgo
build etcd go.etcd.io/etcd/server/v3
build sample-apiserver k8s.io/sample-apiserver
build_coredns
