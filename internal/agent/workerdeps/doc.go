// Package workerdeps is what the pods of the node run on: the container runtime with images and logs,
// control groups, volumes, users, ports, probes and hooks. It is built here, and joined to the ports of
// package podworkers.
package workerdeps
