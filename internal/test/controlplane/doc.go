// Package controlplane runs a Kubernetes control plane for tests: the released etcd, kube-apiserver,
// kube-controller-manager, kube-scheduler and kubectl. `make controlplane` installs them.
//
// Clients authenticate with certificates from the cluster's CA. As in production, the Node authorizer and the
// NodeRestriction admission plugin limit a node to its own objects.
//
// The components exit with the test process, even if it is killed.
package controlplane
