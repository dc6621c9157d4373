package conformance

import (
	"context"
	"testing"

	"google.golang.org/grpc"
)

// Flavor selects the expected behavior where containerd versions differ.
type Flavor string

// The supported containerd versions.
const (
	Containerd16 Flavor = "containerd 1.6"
	Containerd24 Flavor = "containerd 2.4"
)

// Target is a runtime under test, with its test images and commands.
type Target struct {
	Conn   *grpc.ClientConn
	Flavor Flavor
	// Image is already pulled, and has a shell and busybox-like tools.
	Image string
	// PullImage and SecretImage can be pulled; SecretImage needs User and Password. MissingImage does not exist in its
	// registry, and the registry of UnreachableImage refuses connections.
	PullImage, SecretImage, MissingImage, UnreachableImage string
	User, Password                                         string
	// OOMCommand allocates memory until it is OOM-killed at a limit of 64 MiB.
	OOMCommand []string
	// HoldCommand holds 40 MiB of unreclaimable memory until it is killed.
	HoldCommand []string
	// Restart kills the runtime's daemon and starts it again.
	Restart func(context.Context) error
}

// Run runs the suite. open is called once, with the test that owns the target.
func Run(t *testing.T, open func(*testing.T) Target) {
	t.Helper()
	target := open(t)
	for _, c := range cases() {
		t.Run(c.name, func(t *testing.T) { c.run(newSuite(t, target)) })
	}
}

type namedCase struct {
	name string
	run  func(*suite)
}

func cases() []namedCase {
	return []namedCase{
		{"version and status", versionAndStatus},
		{"a container from creation to exit", lifecycle},
		{"exit codes and reasons", exitCodes},
		{"a command that does not exist", startError},
		{"out of memory", outOfMemory},
		{"a container starts once", startsOnce},
		{"sandbox name reservation", sandboxNames},
		{"container name reservation", containerNames},
		{"graceful stop", stopGracefully},
		{"stop kills after the grace period", stopKills},
		{"custom stop signal", stopSignal},
		{"canceled stop", stopCanceled},
		{"stopping a container that is not running", stopNotRunning},
		{"a shared process namespace", sharedProcesses},
		{"stopping a sandbox", stopSandbox},
		{"removing a running container", removeRunning},
		{"unknown IDs", notFound},
		{"sandbox filters", sandboxFilters},
		{"container filters", containerFilters},
		{"metadata round trip", metadataRoundTrip},
		{"pod IPs", podIPs},
		{"host network", hostNetwork},
		{"user namespaces", userNamespaces},
		{"mounts", mounts},
		{"image volumes", imageMounts},
		{"logs", logs},
		{"exec", exec},
		{"exec streams", execStreams},
		{"terminals", terminals},
		{"exec termination", execTermination},
		{"attach", attachStreams},
		{"attach with stdinOnce", attachOnce},
		{"invalid streaming requests", streamsRefused},
		{"port forwarding", portForwards},
		{"resources", resources},
		{"resizing a running container", resizeRunning},
		{"resizing a container that is not running", resizeNotRunning},
		{"adding limits", resizeLimits},
		{"resizing below memory usage", resizeUsage},
		{"resizing a sandbox", resizeSandbox},
		{"images", images},
		{"image errors", imageErrors},
		{"events", events},
		{"daemon restart", restart},
	}
}
