package runtime_test

import (
	"fmt"
	"testing"

	containersapi "github.com/containerd/containerd/api/services/containers/v1"
	snapshotsapi "github.com/containerd/containerd/api/services/snapshots/v1"
	tasksapi "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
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
