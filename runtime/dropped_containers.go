package runtime

import (
	"context"
	"errors"
	"fmt"
	"time"

	containersapi "github.com/containerd/containerd/api/services/containers/v1"
	tasksapi "github.com/containerd/containerd/api/services/tasks/v1"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/convert"
)

// creationTime is how long a new container may exist in containerd before CRI lists it.
const creationTime = 5 * time.Second

// RemoveDroppedContainers kills and removes nodelet's containers that exist in containerd but not in CRI, and returns
// the IDs that it found, even with an error. When containerd starts on a full disk, its CRI plugin drops each container
// whose status file it cannot rewrite. The processes and the writable layer remain, and no CRI call can remove them.
func (c *Client) RemoveDroppedContainers(ctx context.Context) (found []string, err error) {
	ctx = metadata.AppendToOutgoingContext(ctx, "containerd-namespace", criNamespace)
	containers, tasks := containersapi.NewContainersClient(c.transport), tasksapi.NewTasksClient(c.transport)
	filter := fmt.Sprintf(`labels."io.cri-containerd.kind"==container,labels.%q`, convert.LabelOwned)
	list, err := containers.List(ctx, &containersapi.ListContainersRequest{Filters: []string{filter}})
	if status.Code(err) == codes.Unimplemented { // another runtime
		return nil, nil
	}
	errs := []error{wrapError(err, "", "list the containers of containerd")}
	for _, container := range list.GetContainers() {
		id, age := container.GetID(), time.Since(container.GetCreatedAt().AsTime())
		known, err := c.cri.ListContainers(ctx, &runtimeapi.ListContainersRequest{Filter: &runtimeapi.ContainerFilter{Id: id}})
		if err != nil || len(known.GetContainers()) > 0 {
			errs = append(errs, wrapError(err, "", "look up container %s", id))
			continue
		}
		if age.Abs() < creationTime {
			errs = append(errs, fmt.Errorf("container %s may still be in creation", id))
			continue
		}
		found = append(found, id)
		if _, err := tasks.Kill(ctx, &tasksapi.KillRequest{ContainerID: id, Signal: uint32(unix.SIGKILL), All: true}); err == nil {
			_, _ = tasks.Wait(ctx, &tasksapi.WaitRequest{ContainerID: id}) // Delete fails if it still runs
		}
		_, err = tasks.Delete(ctx, &tasksapi.DeleteTaskRequest{ContainerID: id})
		if err == nil || isNotFound(err) { // containerd then collects the snapshot
			_, err = containers.Delete(ctx, &containersapi.DeleteContainerRequest{ID: id})
		}
		errs = append(errs, wrapError(err, "", "remove container %s", id))
	}
	return found, errors.Join(errs...)
}
