// Package controlplane runs the control plane of a Kubernetes cluster for a test: etcd, kube-apiserver,
// kube-controller-manager and kube-scheduler as they are released, and kubectl to speak to it.
// `make controlplane` installs them.
//
// Users are known by certificates of the cluster's own authority, and have the rights that they have everywhere: a node
// may see and change only what is its own (authorization mode Node, admission plugin NodeRestriction).
//
// The programs end with the test, also when that is killed.
package controlplane
