// Package kubeletapi serves the kubelet's HTTPS API to the API server, Prometheus and metrics-server, with delegated
// authentication and authorization.
package kubeletapi
