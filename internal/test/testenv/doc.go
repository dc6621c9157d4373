// Package testenv starts a private containerd for tests, benchmarks and the demo.
//
// An instance keeps its root, state, socket, CNI configuration, IPAM data, runc root and log in one directory. It has
// its own bridge and subnet, so instances run in parallel and do not affect the host's containerd. Images are built in
// memory from the host's static busybox and imported, so no registry is needed.
//
// The package requires root. The error for a missing dependency names the Debian package to install.
//
// A file in the directory describes the instance, so that another process can [Open] and stop it, as make demo-down
// does.
package testenv
