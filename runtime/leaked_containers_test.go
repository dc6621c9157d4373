package runtime_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	containersapi "github.com/containerd/containerd/api/services/containers/v1"
	tasksapi "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/timestamppb"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// creationTime is how long overloadedContainerd takes to create a container.
const creationTime = time.Minute

// overloadedContainerd has a container from the beginning of its creation. CRI lists it only at the end, unless that fails.
type overloadedContainerd struct {
	containersapi.UnimplementedContainersServer
	*fakecri.Server
	failsCreation bool
	listLatency   time.Duration // between CRI's listing and its response

	mu        sync.Mutex // guards the fields below
	container *containersapi.Container
	listed    bool
}

func (o *overloadedContainerd) CreateContainer(_ context.Context, r *runtimeapi.CreateContainerRequest) (*runtimeapi.CreateContainerResponse, error) {
	o.mu.Lock()
	o.container = &containersapi.Container{ID: "slow", Labels: r.GetConfig().GetLabels(), CreatedAt: timestamppb.Now()}
	o.mu.Unlock()
	time.Sleep(creationTime)
	if o.failsCreation {
		return nil, status.Error(codes.Unknown, "no space left on device")
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.listed = true
	return &runtimeapi.CreateContainerResponse{ContainerId: "slow"}, nil
}

func (o *overloadedContainerd) ListContainers(context.Context, *runtimeapi.ListContainersRequest) (*runtimeapi.ListContainersResponse, error) {
	out := &runtimeapi.ListContainersResponse{}
	o.mu.Lock()
	if o.listed {
		out.Containers = []*runtimeapi.Container{{Id: "slow"}}
	}
	o.mu.Unlock()
	time.Sleep(o.listLatency)
	return out, nil
}

func (o *overloadedContainerd) ContainerStatus(context.Context, *runtimeapi.ContainerStatusRequest) (*runtimeapi.ContainerStatusResponse, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.listed {
		return nil, status.Error(codes.NotFound, "no such container")
	}
	return &runtimeapi.ContainerStatusResponse{Status: &runtimeapi.ContainerStatus{Id: "slow"}}, nil
}

func (o *overloadedContainerd) ListStream(_ *containersapi.ListContainersRequest, s containersapi.Containers_ListStreamServer) error {
	o.mu.Lock()
	container := o.container
	o.mu.Unlock()
	return s.Send(&containersapi.ListContainerMessage{Container: container})
}

func (o *overloadedContainerd) Delete(context.Context, *containersapi.DeleteContainerRequest) (*emptypb.Empty, error) {
	return &emptypb.Empty{}, nil
}

type noTasks struct {
	tasksapi.UnimplementedTasksServer
}

func (noTasks) Delete(context.Context, *tasksapi.DeleteTaskRequest) (*tasksapi.DeleteResponse, error) {
	return nil, status.Error(codes.NotFound, "no such task")
}

func TestRemoveLeakedContainersSparesCreationInProgress(t *testing.T) {
	for name, c := range map[string]struct {
		failsCreation               bool
		listLatency, callerDeadline time.Duration
		removedLater                []string
	}{
		"slow creation":                    {callerDeadline: time.Hour},
		"creation ends during the listing": {callerDeadline: time.Hour, listLatency: creationTime},
		"caller gives up":                  {callerDeadline: time.Second},
		"creation fails":                   {callerDeadline: time.Hour, failsCreation: true, removedLater: []string{"slow"}},
		"caller gives up, creation fails":  {callerDeadline: time.Second, failsCreation: true, removedLater: []string{"slow"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := &overloadedContainerd{
					Server: fakecri.New(fakecri.Options{PullAny: true}), failsCreation: c.failsCreation, listLatency: c.listLatency,
				}
				defer o.Close()
				l, server := bufconn.Listen(1<<16), grpc.NewServer()
				runtimeapi.RegisterRuntimeServiceServer(server, o)
				runtimeapi.RegisterImageServiceServer(server, o)
				containersapi.RegisterContainersServer(server, o)
				tasksapi.RegisterTasksServer(server, noTasks{})
				go func() { _ = server.Serve(l) }() // until it is stopped
				t.Cleanup(server.Stop)
				client := runtime.New(runtime.Options{
					RuntimeEndpoint: "fake", Node: convert.Node{PodLogsDir: t.TempDir()},
					Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) },
				})
				run(t, client)

				p := newPod("web", corev1.Container{Name: "main", Image: "app:1"})
				image, err := client.PullImage(t.Context(), runtime.ImageRequest{Pod: p, Container: &p.Spec.Containers[0]})
				require.NoError(t, err)
				ctx, cancel := context.WithTimeout(t.Context(), c.callerDeadline)
				defer cancel()
				go func() {
					_, _ = client.CreateContainer(ctx, runtime.ContainerRequest{Pod: p, Name: "main", ImageRef: image.Ref})
				}()

				time.Sleep(creationTime / 2)
				removed, err := client.RemoveLeakedContainers(t.Context())
				require.NoError(t, err)
				require.Empty(t, removed)

				time.Sleep(5 * time.Minute)
				removed, err = client.RemoveLeakedContainers(t.Context())
				require.NoError(t, err)
				require.Equal(t, c.removedLater, removed)
			})
		})
	}
}
