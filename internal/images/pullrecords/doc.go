// Package pullrecords records the credentials with which images were pulled, so that a pod cannot use a local image
// that it could not pull (INV-18). [Decide] is pure. [Manager] stores an intent before each pull and a record after it.
// Only keyed hashes of secrets are stored.
package pullrecords
