// Package logfile looks after the log files of containers: it rotates
// them, reads and follows them across rotations (INV-27), and knows which file
// belongs to which instance.
//
// The log of one instance is a directory's files of one number: 3.log, which the
// runtime writes to, and what was rotated away from it, 3.log.20260102-030405 and
// 3.log.20260102-030405.gz, whose order is that of their names. All of them
// together are called the log, each of them a segment.
//
// The runtime writes the files, and the agent alone renames, compresses and
// removes them. Readers take no lock: a segment that was opened can be read to
// its end whatever happens to its name, and which segment comes next is looked up
// when that end is reached.
package logfile
