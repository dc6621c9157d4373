// Package housekeeping removes what pods that are gone left on the machine: directories, logs,
// control groups and claims.
package housekeeping
