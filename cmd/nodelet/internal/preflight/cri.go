package preflight

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Runtime is a CRI client. Checks must not subscribe to events: in containerd 1.7 a second subscriber
// steals events from the running agent.
type Runtime interface {
	runtimeapi.RuntimeServiceClient
	runtimeapi.ImageServiceClient
	io.Closer
}

// client implements Runtime over gRPC.
type client struct {
	runtimeapi.RuntimeServiceClient
	runtimeapi.ImageServiceClient
	connections []*grpc.ClientConn
}

// messageBytes is the maximum response size. Lists on a full node exceed gRPC's default.
const messageBytes = 16 << 20

func connect(runtime, images string) (Runtime, error) {
	c := &client{}
	for _, path := range []string{runtime, images} {
		conn, err := grpc.NewClient("unix://"+path, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageBytes)))
		if err != nil {
			return nil, errors.Join(fmt.Errorf("cannot connect to %s: %w", path, err), c.Close())
		}
		c.connections = append(c.connections, conn)
	}
	c.RuntimeServiceClient = runtimeapi.NewRuntimeServiceClient(c.connections[0])
	c.ImageServiceClient = runtimeapi.NewImageServiceClient(c.connections[1])
	return c, nil
}

// Close implements io.Closer.
func (c *client) Close() error {
	var failures []error
	for _, conn := range c.connections {
		failures = append(failures, conn.Close())
	}
	return errors.Join(failures...)
}

// ProbeCRI returns the gRPC error of an endpoint that does not serve CRI.
func (m Machine) ProbeCRI(ctx context.Context, endpoint string) error {
	cri, err := m.Runtime(socketPath(endpoint), socketPath(endpoint))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err = cri.Version(ctx, &runtimeapi.VersionRequest{})
	return cmp.Or(err, cri.Close())
}

// isCRIDisabled reports whether an error means that the socket does not serve CRI.
func isCRIDisabled(err error) bool {
	return status.Code(err) == codes.Unimplemented && strings.Contains(status.Convert(err).Message(), "unknown service runtime.v1.")
}

// errorMessage formats the error of a CRI call for users.
func errorMessage(err error) string {
	if errors.Is(err, context.DeadlineExceeded) || status.Code(err) == codes.DeadlineExceeded {
		return fmt.Sprintf("no response within %s", callTimeout)
	}
	return status.Convert(err).Message()
}
