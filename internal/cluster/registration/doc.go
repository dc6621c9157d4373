// Package registration keeps the Node object and the Lease of this machine in a cluster, as the kubelet does, and
// puts together what the Node says: addresses, capacity, conditions, versions, images.
//
// What belongs to others stays theirs: labels that nobody configured here, conditions of other agents, and extended
// resources that an administrator added by hand.
package registration
