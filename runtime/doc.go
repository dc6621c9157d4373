// Package runtime is a CRI client that takes Kubernetes pods and returns their status.
//
// A [Client] works while [Client.Run] runs. While the runtime is unavailable, calls fail immediately, and the client
// reconnects by itself. Every error has a class, which [ClassOf] returns, so callers never parse messages. A client
// reports only the pods of its owner; see [Options].
//
// Client translates requests with package convert, and delegates the rest: transport owns the gRPC connections, statusCache
// caches statuses, imageManager applies pull policies and credentials, and pullScheduler shares and limits pulls.
// processKiller and execSession kill the processes that the runtime fails to stop. A [Process] uses containerd's own API.
package runtime
