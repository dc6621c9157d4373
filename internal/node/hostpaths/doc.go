// Package hostpaths checks the paths of the host that volumes and claims use: that a path answers, that the disk on which it was last
// used is mounted, and that it has the required type.
package hostpaths
