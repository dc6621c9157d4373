package runtime

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	containersapi "github.com/containerd/containerd/api/services/containers/v1"
	tasksapi "github.com/containerd/containerd/api/services/tasks/v1"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

const (
	// maxCRIListDelay is how long a new container may exist in containerd before CRI lists it. The delay protects a
	// container whose creation a previous agent requested.
	maxCRIListDelay = 5 * time.Second
	// shimTimeout limits each wait for a leaked container's shim.
	shimTimeout = 5 * time.Second
)

// leakedContainers cleans up the owner's containers that exist in containerd but not in CRI. When containerd starts on a
// full disk, its CRI plugin drops each container whose status file it cannot rewrite. The processes and the writable layer
// remain, and no CRI call can remove them. A failed creation can leak a container too.
type leakedContainers struct {
	transport       *transport
	owner           *ownerFilter
	failedCreations atomic.Int64

	// killedEpoch and removedEpoch are the last epochs in which all leaked containers were killed and removed.
	killedEpoch, removedEpoch atomic.Int64
	// cleanupSem serializes the work. StartContainer waits for kill, so a container that is still being created has no task
	// to kill.
	cleanupSem *semaphore.Weighted

	mu        sync.Mutex // guards creations
	creations []*creation
}

// creation tracks a CreateContainer call, and expires when containerd responds. Without a response, it expires well after
// the call's timeout, because containerd may still complete a call that the client has abandoned.
type creation struct {
	uid     types.UID
	expires time.Time
}

func (c *creation) expired() bool { return time.Now().After(c.expires) }

// beginCreation protects the containers of a pod from removal during a CreateContainer call. The caller must call end with
// that call's error.
func (l *leakedContainers) beginCreation(uid types.UID) (end func(error)) {
	call := &creation{uid: uid, expires: time.Now().Add(2 * l.transport.timeout)}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.creations = append(slices.DeleteFunc(l.creations, (*creation).expired), call)
	return func(err error) {
		if err != nil {
			l.failedCreations.Add(1)
		}
		if class := classOf(err); class != pod.ClassDeadline && class != pod.ClassCancelled {
			l.mu.Lock()
			defer l.mu.Unlock()
			call.expires = time.Time{}
		}
	}
}

// mayBeNew reports whether a container that CRI did not list may have a creation in progress, or has been created since that listing.
func (l *leakedContainers) mayBeNew(ctx context.Context, c *containersapi.Container) bool {
	uid := types.UID(c.GetLabels()[convert.LabelPodUID])
	l.mu.Lock()
	isCreating := slices.ContainsFunc(l.creations, func(call *creation) bool { return call.uid == uid && !call.expired() })
	l.mu.Unlock()
	if isCreating || time.Since(c.GetCreatedAt().AsTime()).Abs() < maxCRIListDelay {
		return true
	}
	_, err := containerStatus(ctx, runtimeapi.NewRuntimeServiceClient(l.transport), c.GetID())
	return !isNotFound(err)
}

// epoch returns a counter that increases whenever containers may have leaked.
func (l *leakedContainers) epoch() int64 { return l.transport.dials.Load() + l.failedCreations.Load() }

// kill kills all leaked containers, so that none runs alongside its replacement or after its pod has stopped. It fails
// if a container of the given pod may have survived.
func (l *leakedContainers) kill(ctx context.Context, uid types.UID) error {
	var podErrs []error
	err := l.each(ctx, &l.killedEpoch, func(ctx context.Context, conn *grpc.ClientConn, c *containersapi.Container) bool {
		err := killTask(ctx, conn, c.GetID())
		if c.GetLabels()[convert.LabelPodUID] == string(uid) {
			podErrs = append(podErrs, wrapError(err, "", "kill container %s, which the runtime failed to load", c.GetID()))
		}
		return err == nil
	})
	return cmp.Or(err, cmp.Or(podErrs...))
}

// RemoveLeakedContainers kills and removes the owner's containers that exist in containerd but not in CRI, as after
// containerd started on a full disk. It returns the IDs that it found, even with an error. After a success, it calls the
// runtime again only if the runtime has restarted or failed to create a container.
func (c *Client) RemoveLeakedContainers(ctx context.Context) (found []string, err error) {
	var errs []error
	err = c.leaked.each(ctx, &c.leaked.removedEpoch, func(ctx context.Context, conn *grpc.ClientConn, ctr *containersapi.Container) bool {
		id := ctr.GetID()
		if c.leaked.mayBeNew(ctx, ctr) {
			return false
		}
		err := deleteTask(ctx, conn, id)
		if err == nil { // containerd then collects the snapshot
			_, err = containersapi.NewContainersClient(conn).Delete(ctx, &containersapi.DeleteContainerRequest{ID: id})
		}
		found, errs = append(found, id), append(errs, wrapError(err, "", "remove container %s", id))
		return err == nil
	})
	return found, errors.Join(append(errs, err)...)
}

// each calls handle for every leaked container, unless doneEpoch is current. It updates doneEpoch if all calls succeed.
func (l *leakedContainers) each(
	ctx context.Context, doneEpoch *atomic.Int64, handle func(context.Context, *grpc.ClientConn, *containersapi.Container) bool,
) error {
	conn, err := l.transport.connection(ctx)
	if err != nil || doneEpoch.Load() == l.epoch() {
		return err
	}
	if err := l.cleanupSem.Acquire(ctx, 1); err != nil {
		return err
	}
	defer l.cleanupSem.Release(1)
	epoch := l.epoch()
	if doneEpoch.Load() == epoch {
		return nil
	}
	ctx, cancel := l.containerdContext(ctx)
	defer cancel()
	leaked, err := l.list(ctx, conn.runtime)
	complete := err == nil
	for _, c := range leaked {
		complete = handle(ctx, conn.runtime, c) && complete
	}
	if complete {
		doneEpoch.Store(epoch)
	}
	return err
}

// repairFunc makes containerd's record of a container agree with the state that CRI reports.
type repairFunc func(ctx context.Context, conn *grpc.ClientConn, id string) error

// repairFor returns the repair that lets a failed RemoveContainer succeed, or nil.
func repairFor(err error) repairFunc {
	switch {
	case hasLeakedTask(err): // the agent died during StartContainer (containerd/containerd#11037)
		return deleteTask
	case isOnlyInCRI(err): // containerd 1.6.20 would list the container, and reserve its name, until it restarts
		return createPlaceholder
	}
	return nil
}

func (l *leakedContainers) repair(ctx context.Context, id string, repair repairFunc) error {
	conn, err := l.transport.connection(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := l.containerdContext(ctx)
	defer cancel()
	return repair(ctx, conn.runtime, id)
}

// containerdContext returns a context for calls to containerd's own API.
func (l *leakedContainers) containerdContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(metadata.AppendToOutgoingContext(ctx, "containerd-namespace", criNamespace), l.transport.timeout)
}

func (l *leakedContainers) list(ctx context.Context, conn *grpc.ClientConn) ([]*containersapi.Container, error) {
	filter := fmt.Sprintf(`labels."io.cri-containerd.kind"==container,labels.%q`, convert.LabelOwned)
	// The list is streamed, because each container includes its OCI spec.
	stream, err := containersapi.NewContainersClient(conn).ListStream(ctx, &containersapi.ListContainersRequest{Filters: []string{filter}})
	all := map[string]*containersapi.Container{}
	for err == nil {
		var m *containersapi.ListContainerMessage
		if m, err = stream.Recv(); err == nil && l.owner.ownsLeaked(m.GetContainer().GetLabels()) {
			c := m.GetContainer()
			all[c.GetID()] = &containersapi.Container{ID: c.GetID(), Labels: c.GetLabels(), CreatedAt: c.GetCreatedAt()}
		}
	}
	if !errors.Is(err, io.EOF) && status.Code(err) != codes.Unimplemented { // another runtime has no such containers
		return nil, err
	}
	if len(all) == 0 {
		return nil, nil
	}
	criList, err := runtimeapi.NewRuntimeServiceClient(l.transport).ListContainers(ctx, &runtimeapi.ListContainersRequest{})
	if err != nil {
		return nil, err
	}
	for _, c := range criList.GetContainers() {
		delete(all, c.GetId())
	}
	return slices.Collect(maps.Values(all)), nil
}

// createPlaceholder creates an empty container in containerd, for CRI to remove.
func createPlaceholder(ctx context.Context, conn *grpc.ClientConn, id string) error {
	placeholder := &containersapi.Container{ID: id, Runtime: &containersapi.Container_Runtime{Name: "none"}, Spec: &anypb.Any{}}
	_, err := containersapi.NewContainersClient(conn).Create(ctx, &containersapi.CreateContainerRequest{Container: placeholder})
	return err
}

// deleteTask kills and deletes the task of a container. A missing task is not an error.
func deleteTask(ctx context.Context, conn *grpc.ClientConn, id string) error {
	_ = killTask(ctx, conn, id) // Delete fails if the task still runs
	_, err := tasksapi.NewTasksClient(conn).Delete(ctx, &tasksapi.DeleteTaskRequest{ContainerID: id})
	if isNotFound(err) {
		return nil
	}
	return err
}

// killTask kills the processes of a container and waits for their exit. A missing task is not an error.
func killTask(ctx context.Context, conn *grpc.ClientConn, id string) error {
	ctx, cancel := context.WithTimeout(ctx, shimTimeout)
	defer cancel()
	tasks := tasksapi.NewTasksClient(conn)
	_, err := tasks.Kill(ctx, &tasksapi.KillRequest{ContainerID: id, Signal: uint32(unix.SIGKILL), All: true})
	if err == nil {
		_, err = tasks.Wait(ctx, &tasksapi.WaitRequest{ContainerID: id})
	}
	if isNotFound(err) {
		return nil
	}
	return err
}
