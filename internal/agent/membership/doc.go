// Package membership makes the machine a node of a cluster, when the configuration says so: it gets the certificates
// of the node, and joins the parts that speak to the API server to those that run the pods.
package membership
