package probes

import (
	"context"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"nodelet.dev/nodelet/internal/pod/reach"
)

// grpcProber calls grpc.health.v1.Health/Check. Kubernetes' pkg/probe/grpc cannot be canceled, has a fixed user agent,
// and blocks until the timeout if the connection is refused.
type grpcProber struct {
	address, service, userAgent string
	timeout                     time.Duration
}

func (p *grpcProber) probe(ctx context.Context) (r Result, output string, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	conn, err := grpc.NewClient("passthrough:///"+p.address,
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUserAgent(p.userAgent), grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(), grpc.WithDisableRetry(), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxBodyBytes)),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return reach.Dialer().DialContext(ctx, "tcp", address)
		}))
	if err != nil {
		return None, "", fmt.Errorf("cannot create a gRPC client for %s: %w", p.address, err)
	}
	defer func() { _ = conn.Close() }() // fails only if already closed
	response, err := healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{Service: p.service})
	switch code := status.Code(err); {
	case code == codes.Unimplemented:
		return Failure, "this server does not implement the grpc health protocol (grpc.health.v1.Health): " + status.Convert(err).Message(), nil
	case code == codes.DeadlineExceeded || timedOut(ctx, err):
		return Timeout, fmt.Sprintf("timeout: health rpc did not complete within %v", p.timeout), nil
	case err != nil:
		return Failure, "rpc error: " + status.Convert(err).Message(), nil
	case response.GetStatus() != healthv1.HealthCheckResponse_SERVING:
		return Failure, fmt.Sprintf("service unhealthy (responded with %q)", response.GetStatus()), nil
	}
	return Success, "service healthy", nil
}
