// Package kubeclient provides a REST client for each API group that a node needs. The full clientset would add 25 MB to
// the binary and 2 MB to the memory of every agent, even a standalone one.
package kubeclient
