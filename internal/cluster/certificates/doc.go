// Package certificates manages the node's credentials. It requests and renews the client and serving certificates by
// CertificateSigningRequest, and keeps the connection to the API server in line with the kubeconfig. Keys never leave
// the node.
//
// It does not use client-go's certificate manager, which links the clientset of every API group.
package certificates
