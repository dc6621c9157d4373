package runtime_test

import (
	"fmt"
	"testing"

	containersapi "github.com/containerd/containerd/api/services/containers/v1"
	snapshotsapi "github.com/containerd/containerd/api/services/snapshots/v1"
	tasksapi "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime"
)

// If a client dies during StartContainer, containerd may report the container as exited and keep a task that never started.
func TestRealRemoveContainerWithLeakedTask(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			p := newPod("leak", shell("main", "true"))
			_, ids := r.start(t, p)
			id := ids["main"]
			r.eventually(t, p.UID, exited("main"))

			conn, err := r.containerd.Dial()
			require.NoError(t, err)
			defer func() { require.NoError(t, conn.Close()) }()
			ctx := metadata.AppendToOutgoingContext(t.Context(), "containerd-namespace", "k8s.io")
			c, err := containersapi.NewContainersClient(conn).Get(ctx, &containersapi.GetContainerRequest{ID: id})
			require.NoError(t, err)
			rootfs, err := snapshotsapi.NewSnapshotsClient(conn).Mounts(ctx,
				&snapshotsapi.MountsRequest{Snapshotter: c.GetContainer().GetSnapshotter(), Key: id})
			require.NoError(t, err)
			task, err := tasksapi.NewTasksClient(conn).Create(ctx, &tasksapi.CreateTaskRequest{ContainerID: id, Rootfs: rootfs.GetMounts()})
			require.NoError(t, err)

			require.NoError(t, r.RemoveContainer(t.Context(), id))
			status, err := r.Inspect(t.Context(), p.UID)
			require.NoError(t, err)
			require.Empty(t, status.Containers)
			require.NoDirExists(t, fmt.Sprint("/proc/", task.GetPid()))
		})
	}
}

// If a created container is deleted through containerd's own API, CRI keeps listing it as created.
func TestRealRemoveContainerThatContainerdLost(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			p := newPod("lost", shell("main", "true"))
			sandbox, _ := r.start(t, p)
			image, err := r.PullImage(t.Context(), runtime.ImageRequest{Pod: p, Container: &p.Spec.Containers[0]})
			require.NoError(t, err)
			request := runtime.ContainerRequest{Pod: p, Name: "main", Attempt: 1, Sandbox: sandbox, ImageRef: image.Ref}
			id, err := r.CreateContainer(t.Context(), request)
			require.NoError(t, err)

			conn, err := r.containerd.Dial()
			require.NoError(t, err)
			defer func() { require.NoError(t, conn.Close()) }()
			ctx := metadata.AppendToOutgoingContext(t.Context(), "containerd-namespace", "k8s.io")
			containers := containersapi.NewContainersClient(conn)
			_, err = containers.Delete(ctx, &containersapi.DeleteContainerRequest{ID: id})
			require.NoError(t, err)

			require.Equal(t, runtime.ClassNotFound, runtime.ClassOf(r.StartContainer(t.Context(), id)))
			status, err := r.Inspect(t.Context(), p.UID)
			require.NoError(t, err)
			lost, _ := status.ByID(id)
			require.Equal(t, pod.StateCreated, lost.State)

			require.NoError(t, r.RemoveContainer(t.Context(), id))
			_, err = containers.Get(ctx, &containersapi.GetContainerRequest{ID: id})
			require.ErrorContains(t, err, "not found")
			id, err = r.CreateContainer(t.Context(), request)
			require.NoError(t, err, "the name is free again")
			require.NoError(t, r.StartContainer(t.Context(), id))
		})
	}
}
