// Package logfile locates and rotates container logs, and reads and follows them across rotations (INV-27).
//
// A container attempt's log consists of segments: the current file, such as 3.log, and rotated files ordered by name, such as
// 3.log.20260102-030405 and 3.log.20260102-030405.gz.
//
// The runtime writes the files; only the agent renames, compresses and removes them. Readers take no lock: an open
// segment stays readable, and its successor is looked up at EOF.
package logfile
