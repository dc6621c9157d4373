// Package kubeclient speaks to the API server of a cluster, as a kubeconfig says. There is a REST client for each
// group of the API that a node needs, and no clientset of all groups: that would add 25 MB to the program, and
// 2 MB to the memory of every agent, joined to a cluster or not.
package kubeclient
