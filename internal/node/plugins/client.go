package plugins

import (
	"context"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// Dialer connects to the socket at a path.
type Dialer func(ctx context.Context, path string) (net.Conn, error)

// DialUnix is the Dialer of real sockets.
func DialUnix(ctx context.Context, path string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "unix", path)
}

// NewClient returns a gRPC client of a plug-in's socket. The path bypasses gRPC's target, which is parsed as a URL.
func NewClient(dial Dialer, path string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///localhost", append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx, path) }),
	}, options...)...)
}
