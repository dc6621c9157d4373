package runtime_test

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// streamingRuntime streams its container list in several messages, and fails midway through the sandbox list.
type streamingRuntime struct {
	runtimeapi.UnimplementedRuntimeServiceServer
}

func (streamingRuntime) Version(context.Context, *runtimeapi.VersionRequest) (*runtimeapi.VersionResponse, error) {
	return &runtimeapi.VersionResponse{}, nil
}

func (streamingRuntime) StreamContainers(_ *runtimeapi.StreamContainersRequest, s grpc.ServerStreamingServer[runtimeapi.StreamContainersResponse]) error {
	for _, ids := range [][]string{{"a", "b"}, {"c"}} {
		part := &runtimeapi.StreamContainersResponse{}
		for _, id := range ids {
			part.Containers = append(part.Containers, &runtimeapi.Container{ImageId: id})
		}
		if err := s.Send(part); err != nil {
			return err
		}
	}
	return nil
}

func (streamingRuntime) StreamPodSandboxes(_ *runtimeapi.StreamPodSandboxesRequest, s grpc.ServerStreamingServer[runtimeapi.StreamPodSandboxesResponse]) error {
	if err := s.Send(&runtimeapi.StreamPodSandboxesResponse{PodSandboxes: []*runtimeapi.PodSandbox{{Id: "a"}}}); err != nil {
		return err
	}
	return status.Error(codes.Unavailable, "the runtime is stopping")
}

// A streamed list is either complete or an error.
func TestStreamedLists(t *testing.T) {
	l, server := bufconn.Listen(1<<16), grpc.NewServer()
	runtimeapi.RegisterRuntimeServiceServer(server, streamingRuntime{})
	go func() { _ = server.Serve(l) }() // until it is stopped
	defer server.Stop()
	c := runtime.New(runtime.Options{RuntimeEndpoint: "fake", Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- c.Run(ctx) }()
	require.NoError(t, c.Connect(ctx))
	images, err := c.ImagesInUse(ctx)
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b", "c"}, images)
	_, err = c.List(ctx)
	require.Equal(t, pod.ClassUnavailable, pod.ClassOf(err), "%v", err)
	cancel()
	require.NoError(t, <-ended)
}
