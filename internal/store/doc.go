// Package store keeps what must survive the agent: instances of pods with their
// records, and the objects that pods refer to. It is one bbolt file, with a
// format version and JSON values.
//
// Flash is slow and wears out, and each commit flushes the disk twice. So writes are
// staged, and committed together: at once when somebody waits for one of them, and
// else after some seconds. A write that returned without an error is on disk, unless it
// was one of Store.Soon. Whoever reads sees what is staged.
//
// Layout:
//
//	meta       format -> decimal number; other keys are the caller's, with a prefix
//	instances  UID -> {"user": Pod, "pod": Pod}
//	records    UID -> Record
//	objects    one bucket per kind: namespace/name -> {"origin": …, "raw": …}
//
// The record is apart from the specs because it is written often and they are
// not. A file of a newer format is refused and left as it is.
//
// Format 2 has the layout of format 1. The number locks out agents of format 1, which
// erase the data of every claim that no manifest declares.
package store
