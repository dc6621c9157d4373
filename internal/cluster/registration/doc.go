// Package registration registers the Node and maintains its status and Lease, as the kubelet does.
//
// It preserves the labels, conditions and extended resources that other clients have added.
package registration
