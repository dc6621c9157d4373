// Package store persists pods, their lifecycle state and the objects that pods refer to, as JSON in one versioned
// bbolt file.
//
// Each commit costs two fsyncs, which is slow and wears out flash storage. Writes are therefore staged and committed
// in groups: at once for a synchronous write, and after a few seconds for those made through [Store.Async]. Reads see
// staged writes.
//
// Layout:
//
//	meta       format -> decimal number; other keys are the caller's, with a prefix
//	instances  pod UID -> {"user": the pod as submitted, "pod": the pod with defaults and sidecars}
//	records    pod UID -> the pod worker's checkpointed state
//	objects    one bucket per kind: namespace/name -> {"origin": …, "raw": …}
//
// Records are separate from specs because they change far more often. A file of a newer format is rejected unchanged.
//
// Format 2 has the layout of format 1. The number locks out agents of format 1, which
// erase the data of every claim that no manifest declares.
package store
