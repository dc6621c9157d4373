//go:build modules

// Package modules is never built. Its imports keep the requirements in go.mod that go mod tidy would otherwise remove.
package modules

import (
	// k8s.io/kubernetes requires these modules at v0.0.0, which does not exist. No build needs them, but `go list -m all` and editors
	// do, here and in every module that imports this one. Each import is a package with few dependencies.
	_ "k8s.io/cli-runtime"
	_ "k8s.io/cloud-provider/api"
	_ "k8s.io/cluster-bootstrap"
	_ "k8s.io/code-generator/pkg/util"
	_ "k8s.io/cri-client/pkg/util"
	_ "k8s.io/csi-translation-lib"
	_ "k8s.io/dynamic-resource-allocation"
	_ "k8s.io/endpointslice/util"
	_ "k8s.io/externaljwt"
	_ "k8s.io/kms"
	_ "k8s.io/ktesting/initoption"
	_ "k8s.io/kube-controller-manager"
	_ "k8s.io/kube-proxy"
	_ "k8s.io/kube-scheduler"
	// The real tests build this program.
	_ "k8s.io/kubernetes/test/images/sample-device-plugin"
	_ "k8s.io/mount-utils"
	_ "k8s.io/sample-apiserver/pkg/apis/wardle"
)
