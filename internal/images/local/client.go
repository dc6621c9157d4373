package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path"
	"strings"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/platforms"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// namespace is the containerd namespace of CRI.
const namespace = "k8s.io"

// Labels of images.
const (
	labelPinned           = "io.cri-containerd.pinned"
	valuePinned           = "pinned"
	labelImported         = "nodelet.dev/imported" // the value is the digest, since a pull may keep labels
	labelKeepPin          = "nodelet.dev/keep-pin" // the pin is not, or not only, that of an archive
	labelArchive          = "nodelet.dev/archive." // followed by a hash of the archive's name
	labelRestored         = "nodelet.dev/restored" // the name was missing; the value is the time of the archive that has set it
	labelSandbox          = `labels."io.cri-containerd.kind"==sandbox`
	annotationAttestation = "vnd.docker.reference.type"
	snapshotterID         = "io.containerd.snapshotter.v1."
)

// Timeouts of single calls. Imports are limited only by their context.
const (
	connectTimeout = 10 * time.Second
	criSyncTimeout = 10 * time.Second // until CRI lists an imported image
	criSyncPeriod  = 20 * time.Millisecond
)

// Client is a containerd client. It is safe for concurrent use.
type Client struct {
	// RevisionOwners returns the workloads whose good revisions need an image, by its ID or digest. It may be nil.
	RevisionOwners func() map[string][]string
	// SyncFS flushes the file system of a directory after a pull or an import has added an image. If it is nil, nothing is flushed.
	SyncFS func(dir string) error

	endpoint    string
	client      *containerd.Client
	runtime     runtimeapi.RuntimeServiceClient
	images      runtimeapi.ImageServiceClient
	platform    platforms.MatchComparer
	snapshotter string // the snapshotter that CRI uses
	snapshotDir string // the directory of the unpacked layers
}

// Connect connects to containerd at a socket path or unix:// URL. It returns an *UnavailableError if containerd is
// down, and other errors for missing permissions or a different runtime.
func Connect(ctx context.Context, endpoint string) (*Client, error) {
	address := strings.TrimPrefix(endpoint, "unix://")
	if strings.Contains(address, "://") || address == "" {
		return nil, fmt.Errorf("cannot reach containerd at %q: only unix sockets are supported", endpoint)
	}
	if err := dial(ctx, address); err != nil {
		if errors.Is(err, fs.ErrPermission) {
			return nil, fmt.Errorf("cannot open %s: permission denied; run with sudo", address)
		}
		return nil, &UnavailableError{Endpoint: address, Err: err}
	}
	client, err := containerd.New(address, containerd.WithDefaultNamespace(namespace), containerd.WithTimeout(connectTimeout))
	if err != nil {
		return nil, &UnavailableError{Endpoint: address, Err: err}
	}
	c := &Client{SyncFS: syncFS, endpoint: address, client: client, platform: platforms.Default()}
	if err := c.handshake(ctx); err != nil {
		return nil, errors.Join(err, client.Close())
	}
	return c, nil
}

// dial fails fast where the containerd client would keep retrying.
func dial(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// handshake verifies that the peer is containerd with CRI enabled. It derives CRI's snapshotter from the name of the image
// file system.
func (c *Client) handshake(ctx context.Context) error {
	conn, ok := c.client.Conn().(*grpc.ClientConn)
	if !ok {
		return fmt.Errorf("cannot use CRI on containerd at %s: not a gRPC connection", c.endpoint)
	}
	c.runtime, c.images = runtimeapi.NewRuntimeServiceClient(conn), runtimeapi.NewImageServiceClient(conn)
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	version, err := c.runtime.Version(ctx, &runtimeapi.VersionRequest{})
	switch {
	case status.Code(err) == codes.Unimplemented:
		return fmt.Errorf("cannot use containerd at %s: it has no CRI service; remove cri from disabled_plugins in its configuration and "+
			"restart it", c.endpoint)
	case err != nil:
		return &UnavailableError{Endpoint: c.endpoint, Err: err}
	case version.GetRuntimeName() != "containerd":
		return fmt.Errorf("cannot manage images at %s: the runtime is %s, but importing and pinning require containerd",
			c.endpoint, version.GetRuntimeName())
	}
	info, err := c.images.ImageFsInfo(ctx, &runtimeapi.ImageFsInfoRequest{})
	if err != nil {
		return fmt.Errorf("cannot get the image file system of containerd at %s: %w", c.endpoint, err)
	}
	for _, f := range info.GetImageFilesystems() {
		c.snapshotDir = f.GetFsId().GetMountpoint()
		if name, ok := strings.CutPrefix(path.Base(c.snapshotDir), snapshotterID); ok {
			c.snapshotter = name
			return nil
		}
	}
	return nil // an empty name means containerd's default
}

// Close closes the connection.
func (c *Client) Close() error { return c.client.Close() }
