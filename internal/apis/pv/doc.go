// Package pv has the types that describe the storage behind a PersistentVolumeClaim. Pod volumes share them with the two providers of
// that storage, the claim store and CSI. It is pure.
package pv
