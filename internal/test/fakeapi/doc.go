// Package fakeapi is an API server of Kubernetes in memory, for tests of what a node does with a cluster. It speaks
// HTTPS on a loopback address, and keeps the rules on which an agent depends: versions and conflicts, watches that
// resume or are too old, the graceful deletion of pods, and what only a subresource can change. Its faults are made by
// the test: see [Fault], [Server.DropWatches], [Server.Compact] and [Server.Stop].
//
// What it leaves out: validation, admission (no default service account, no tolerations), authorization, namespaces
// that must exist, pages of lists, and answers in another encoding than JSON. It is never linked into nodelet.
package fakeapi
