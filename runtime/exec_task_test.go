package runtime_test

import (
	"context"
	"io"
	"net"
	"os"
	"strings"
	"testing"

	containersapi "github.com/containerd/containerd/api/services/containers/v1"
	tasksapi "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/emptypb"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/fakecri"
)

const confinement = `"user": {"uid": 7}, "apparmorProfile": "strict", "selinuxLabel": "system_u:system_r:container_t:s0:c1,c2", "futureLimit": 1`

// containersByShim has a container for each shim, whose ID is the shim's name.
type containersByShim struct {
	containersapi.UnimplementedContainersServer
}

func (containersByShim) Get(_ context.Context, r *containersapi.GetContainerRequest) (*containersapi.GetContainerResponse, error) {
	if code, fails := map[string]codes.Code{"cri-o": codes.Unimplemented, "gone": codes.NotFound, "broken": codes.Internal}[r.GetID()]; fails {
		return nil, status.Error(code, r.GetID())
	}
	return &containersapi.GetContainerResponse{Container: &containersapi.Container{
		Runtime: &containersapi.Container_Runtime{Name: r.GetID()},
		Spec:    &anypb.Any{Value: []byte(`{"process": {"terminal": true, "args": ["server"], ` + confinement + `}}`)},
	}}, nil
}

// refusingTasks fails each command with its spec as the message.
type refusingTasks struct {
	tasksapi.UnimplementedTasksServer
}

func (refusingTasks) Exec(_ context.Context, r *tasksapi.ExecProcessRequest) (*emptypb.Empty, error) {
	return nil, status.Error(codes.Unknown, string(r.GetSpec().GetValue()))
}

func TestProcessHasTheConfinementOfItsContainer(t *testing.T) {
	cri := fakecri.New(fakecri.Options{})
	defer cri.Close()
	l, server := bufconn.Listen(1<<16), grpc.NewServer()
	runtimeapi.RegisterRuntimeServiceServer(server, cri)
	runtimeapi.RegisterImageServiceServer(server, cri)
	containersapi.RegisterContainersServer(server, containersByShim{})
	tasksapi.RegisterTasksServer(server, refusingTasks{})
	go func() { _ = server.Serve(l) }() // until it is stopped
	t.Cleanup(server.Stop)
	client := runtime.New(runtime.Options{
		RuntimeEndpoint: "fake", Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) },
	})
	run(t, client)
	dir := t.TempDir()

	p, err := client.NewProcess(t.Context(), "io.containerd.runc.v2", []string{"cat", "-"}, dir)
	require.NoError(t, err)
	_, err = p.Run(t.Context(), strings.NewReader(""), io.Discard, io.Discard)
	require.Error(t, err)
	_, spec, _ := strings.Cut(err.Error(), ": ")
	require.JSONEq(t, `{"args": ["cat", "-"], `+confinement+`}`, spec)
	pipes, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, pipes)

	for _, id := range []string{"io.containerd.kata.v2", "cri-o", "gone"} {
		p, err = client.NewProcess(t.Context(), id, []string{"cat"}, dir)
		require.NoError(t, err, id)
		require.Nil(t, p, id)
	}
	_, err = client.NewProcess(t.Context(), "broken", []string{"cat"}, dir)
	require.Error(t, err, "an error must not select CRI, which can lose input")
}
