// Package preflight checks whether a host can run the agent, and suggests a fix for each problem. Checks remove
// what they create for a trial; package setup applies the changes that they propose.
//
// Run returns the results in dependency order, so an earlier failure is often the cause of a later one. Checks that
// depend on a failed check are skipped. They access the file system, the kernel and the container runtime through a
// Machine, which tests replace.
package preflight
