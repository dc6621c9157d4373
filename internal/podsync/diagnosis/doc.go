// Package diagnosis explains to people why a pod does not work, from its status and from what the agent knows beyond the status. It is
// pure. Its tests are in package status, whose fixtures they share.
package diagnosis
