// Package userns gives each pod with users of its own (hostUsers: false) a range
// of users and groups of the machine that nobody else has. A range is on
// disk before the sandbox that uses it is made, stays with its pod over restarts
// of the agent, and is free again when nothing is left of the pod.
package userns
