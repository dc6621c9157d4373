// Package convert translates pods and containers to CRI messages and back. It is pure and deterministic: output follows
// declaration order, and node settings are passed in as a [Node].
//
// An invalid configuration yields an error of class Invalid, with the Kubernetes reason and the field's path. Decoding
// never fails: malformed labels and annotations yield zero values.
package convert
