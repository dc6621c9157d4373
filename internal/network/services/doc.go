// Package services computes the ClusterIPs, node ports, endpoints and names of a node's Services. It is pure; package
// proxy applies the results.
package services
