// Package fakeapi is an in-memory Kubernetes API server for node tests. It serves HTTPS on loopback, and implements the
// semantics that an agent depends on: resource versions and conflicts, resumed and expired watches, graceful pod
// deletion, and subresources. Tests inject faults with [Fault], [Server.DropWatches], [Server.Compact] and
// [Server.Stop].
//
// It omits validation, admission (no default service account or tolerations), authorization, namespace existence
// checks, pagination, and non-JSON responses. It is never linked into nodelet.
package fakeapi
