// Package housekeeping lists the runtime's pods at startup, and removes the leftovers of deleted pods and earlier
// boots: directories, logs, cgroups, networks and the data of deleted claims.
package housekeeping
