package fakecri

import (
	"context"
	"time"
)

// Flavor is the containerd version to emulate.
type Flavor string

const (
	// Containerd24 is containerd 2.4 and the default.
	Containerd24 Flavor = "2.4"
	// Containerd16 is containerd 1.6, which has neither GetContainerEvents nor RuntimeConfig.
	Containerd16 Flavor = "1.6"
)

// DefaultImageFilesystem is an in-memory file system that is nearly empty on every host.
const DefaultImageFilesystem = "/dev"

// Options configure a [Server]. The zero value is valid and has no images.
type Options struct {
	// Flavor defaults to Containerd24.
	Flavor Flavor
	// NoEvents makes GetContainerEvents return Unimplemented, as with Containerd16.
	NoEvents bool
	// UserNamespaces makes Containerd24 report user namespace support, as with a recent runc. RunPodSandbox accepts a
	// user namespace either way.
	UserNamespaces bool
	// Images lists the images that are present or can be pulled. Other images are not found, unless PullAny is set.
	Images []Image
	// PullAny lets every well-formed image name be pulled.
	PullAny bool
	// ImageFilesystem is the mount point that ImageFsInfo reports, where clients measure disk usage. It defaults to
	// [DefaultImageFilesystem], so that tests do not depend on the host's free space.
	ImageFilesystem string
	// LogFiles makes containers write CRI log files to their configured log paths.
	LogFiles bool
	// Latency delays calls by method name, such as "RunPodSandbox". The key "" sets the default.
	Latency map[string]time.Duration
	// Programs replace the built-in fake shell. They are looked up by container name, then image name, then executable.
	Programs map[string]Program
	// Exec replaces the built-in fake shell for ExecSync. It returns handled=false to leave a command to that shell.
	Exec func(ctx context.Context, container string, command []string) (result ExecResult, handled bool)
	// AddressPrefix is the first two octets of pod IPs. It defaults to "10.88". With a prefix such as "127.88", programs
	// listen on their pod's IP, where probes and other clients on the host can reach them.
	AddressPrefix string
	// JournalSize limits the calls that [Server.Calls] retains. It defaults to 100,000.
	JournalSize int
}

// ExecResult is the output and exit code of a command.
type ExecResult struct {
	Stdout, Stderr string
	ExitCode       int32
}

// Program simulates a container's main process and returns its exit code. It must return promptly once ctx is done,
// which means that the container was killed and has exit code 137.
type Program func(ctx context.Context, p *Process) int

// Image describes an image in the fake registry.
type Image struct {
	// Ref is the name, such as "busybox:1", which is normalized to docker.io/library/busybox:1.
	Ref string
	// ID is the config digest; derived from Ref by default. Names with the same ID are one image.
	ID string
	// Size in bytes, 1 MiB by default.
	Size uint64
	// Present means that the image need not be pulled.
	Present bool
	// Pinned exempts the image from a client's garbage collection.
	Pinned bool
	// Command runs in containers that set neither command nor args. The default waits for SIGTERM and exits with 0.
	Command []string
	// User is a UID or a user name.
	User string
	// Volumes leads from the path of each VOLUME to a directory of the host with the image's files there. A container that has no mount
	// at that path gets a copy as its anonymous volume, below the directory's path with the suffix .containers.
	Volumes map[string]string
	// Username and Password, if set, are required to pull the image.
	Username, Password string
	// PullLatency is how long a pull takes.
	PullLatency time.Duration
	// PullError is returned by every pull, after PullLatency: a gRPC status error.
	PullError error
}
