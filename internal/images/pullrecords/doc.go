// Package pullrecords remembers with which credentials images were pulled, so
// that a pod does not start from an image that only somebody else may pull
// (INV-18). [Decide] is pure; [Keeper] keeps the records in the store: an intent
// before each pull, a record after it. Secrets are kept as keyed hashes alone.
package pullrecords
