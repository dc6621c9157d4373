// Package certificates gets the certificates of a node from the cluster that it joins, and new ones before they expire:
// one by which the API server knows the node, and one that the node's own server shows. The node makes the keys, which
// never leave it; the cluster signs what it is asked for by a CertificateSigningRequest.
//
// The certificate manager of client-go was not taken: it brings the clientset of all groups of the API.
package certificates
