package runtime

import (
	"context"
	"os"
	"path/filepath"
	"time"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// graceMin is the least that a container gets between the signals.
const graceMin = 2 * time.Second

// ContainerRequest asks for one instance of a container.
type ContainerRequest struct {
	Pod  *corev1.Pod
	Name string
	// Attempt is the compare-and-swap token: one that is taken fails with
	// pod.ClassExists.
	Attempt uint32
	Sandbox pod.Sandbox
	// ImageRef is Image.Ref of what PullImage returned.
	ImageRef string
	Mounts   []pod.Mount
	// Devices are the additions of device plug-ins.
	Devices pod.DeviceEdits
	// ServiceEnv are the variables by which the container finds Services. Its own go first.
	ServiceEnv []corev1.EnvVar
	// SpecHash is pod.SpecHash of the pod as its author wrote it.
	SpecHash string
	// TargetID is the container whose processes an ephemeral container sees. When
	// it is empty, the running one that the spec names is looked up.
	TargetID string
}

// CreateContainer makes a container in a sandbox, without starting it, and
// returns its ID.
func (c *Client) CreateContainer(ctx context.Context, r ContainerRequest) (string, error) {
	key := pod.KeyOf(r.Pod)
	container, kind := pod.Find(&r.Pod.Spec, r.Name)
	if container == nil {
		return "", pod.Errorf(pod.ClassInvalid, convert.ReasonContainerConfig,
			"cannot create container %s of pod %s: the spec has no such container", r.Name, key)
	}
	if err := c.meets(ctx, r.Pod); err != nil { // the runtime may be another one than made the sandbox
		return "", err
	}
	sandbox, err := c.sandboxConfig(SandboxRequest{Pod: r.Pod, Attempt: r.Sandbox.Attempt, SpecHash: r.SpecHash}, r.Sandbox.Users)
	if err != nil {
		return "", err
	}
	config, err := c.containerConfig(ctx, r, container, kind)
	if err != nil {
		return "", err
	}
	if err := checkProfile(r, config.GetLinux().GetSecurityContext().GetSeccomp()); err != nil {
		return "", err
	}
	if err := os.MkdirAll(filepath.Dir(filepath.Join(sandbox.GetLogDirectory(), config.GetLogPath())), logDirMode); err != nil {
		return "", failed(err, ReasonCreateContainer, "create the log directory of container %s of pod %s", r.Name, key)
	}
	created, err := c.cri.CreateContainer(ctx, &runtimeapi.CreateContainerRequest{
		PodSandboxId: r.Sandbox.ID, Config: config, SandboxConfig: sandbox,
	})
	if err != nil {
		return "", pod.Errorf(creationClass(err), ReasonCreateContainer, "cannot create container %s of pod %s: %w", r.Name, key, said(err))
	}
	c.cache.setOwner(created.GetContainerId(), r.Pod.UID)
	return created.GetContainerId(), nil
}

func (c *Client) containerConfig(
	ctx context.Context, r ContainerRequest, container *corev1.Container, kind pod.Kind,
) (*runtimeapi.ContainerConfig, error) {
	user, err := c.imageUser(ctx, r.ImageRef)
	if err != nil {
		return nil, err
	}
	target, err := c.target(ctx, r)
	if err != nil {
		return nil, err
	}
	node, err := c.node()
	if err != nil {
		return nil, err
	}
	recursive, err := c.recursiveReadOnly(ctx, r.Pod, container)
	if err != nil {
		return nil, err
	}
	return convert.ContainerConfig(convert.ContainerInput{
		Pod: r.Pod, Container: container, Kind: kind, Attempt: r.Attempt, Sandbox: r.Sandbox, TargetID: target,
		ImageRef: r.ImageRef, ImageUser: user, Mounts: r.Mounts, SpecHash: r.SpecHash, ServiceEnv: r.ServiceEnv, Node: node,
		Objects: c.o.Objects, Files: c.o.Files, UsesKey: c.o.UsesKey, RecursiveReadOnly: recursive, Devices: r.Devices,
	})
}

// target returns the ID of the container that an ephemeral container looks into.
func (c *Client) target(ctx context.Context, r ContainerRequest) (string, error) {
	name := targetName(&r.Pod.Spec, r.Name)
	if name == "" || r.TargetID != "" {
		return r.TargetID, nil
	}
	selector := convert.PodSelector(string(r.Pod.UID))
	selector[convert.LabelContainerName] = name
	list, err := c.cri.ListContainers(ctx, &runtimeapi.ListContainersRequest{Filter: &runtimeapi.ContainerFilter{
		PodSandboxId: r.Sandbox.ID, LabelSelector: selector,
		State: &runtimeapi.ContainerStateValue{State: runtimeapi.ContainerState_CONTAINER_RUNNING},
	}})
	if err != nil {
		return "", failed(err, ReasonCreateContainer, "find container %s of pod %s", name, pod.KeyOf(r.Pod))
	}
	if len(list.GetContainers()) == 0 {
		return "", pod.Errorf(pod.ClassNotFound, convert.ReasonContainerConfig,
			"cannot create container %s of pod %s: its target container %s does not run", r.Name, pod.KeyOf(r.Pod), name)
	}
	return list.GetContainers()[0].GetId(), nil
}

func targetName(spec *corev1.PodSpec, name string) string {
	for i := range spec.EphemeralContainers {
		if spec.EphemeralContainers[i].Name == name {
			return spec.EphemeralContainers[i].TargetContainerName
		}
	}
	return ""
}

// StartContainer starts a created container and links its log.
func (c *Client) StartContainer(ctx context.Context, id string) error {
	_, err := c.cri.StartContainer(ctx, &runtimeapi.StartContainerRequest{ContainerId: id})
	if err != nil {
		return pod.Errorf(startClass(err), ReasonRunContainer, "cannot start container %s: %w", id, said(err))
	}
	// The next inspection needs this status anyway and takes it from the cache.
	// The container has started, so from here on nothing is a failure to start it.
	status, err := c.containerStatus(ctx, id)
	if err == nil {
		began := time.Now()
		err = c.linkLog(status)
		c.o.Observe("LinkLog", time.Since(began), err)
	}
	return nil
}

// StopContainer asks a container to end, and kills it when grace is over. It
// returns when the container has ended. One that is gone counts as stopped. When
// ctx ends it returns at once, whatever the runtime then does.
//
// containerd notes that it sends the stop signal before it does. A call that is cut off
// in between, by the death of the agent within milliseconds, sends none, and no later one
// does: the container is killed when its grace is over. To send it once more was rejected:
// nobody can tell whether the first one arrived, and many programs end at once at a second.
func (c *Client) StopContainer(ctx context.Context, id string, grace time.Duration) error {
	grace = max(grace, graceMin)
	seconds := int64((grace + time.Second - 1) / time.Second)
	_, err := c.cri.StopContainer(ctx, &runtimeapi.StopContainerRequest{ContainerId: id, Timeout: seconds})
	if isNotFound(err) {
		return nil
	}
	return failed(err, ReasonKillContainer, "stop container %s", id)
}

// ReopenContainerLog makes the runtime write the log of a running container to
// the name that it has, in a new file if there is none. An error says nothing
// about whether it did.
func (c *Client) ReopenContainerLog(ctx context.Context, id string) error {
	_, err := c.cri.ReopenContainerLog(ctx, &runtimeapi.ReopenContainerLogRequest{ContainerId: id})
	return failed(err, "", "reopen the log of container %s", id)
}

// RemoveContainer removes a container and the link to its log; the log stays.
// One that is gone counts as removed.
func (c *Client) RemoveContainer(ctx context.Context, id string) error {
	_, err := c.cri.RemoveContainer(ctx, &runtimeapi.RemoveContainerRequest{ContainerId: id})
	if err != nil && !isNotFound(err) {
		return failed(err, "", "remove container %s", id)
	}
	began := time.Now()
	err = c.unlinkLog(id)
	c.o.Observe("UnlinkLog", time.Since(began), err)
	return nil
}
