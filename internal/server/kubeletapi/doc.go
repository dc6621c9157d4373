// Package kubeletapi serves what a node of a cluster has for its API server, for Prometheus and for
// metrics-server: over HTTPS, at the kubelet's paths, to those whom the cluster allows it.
package kubeletapi
