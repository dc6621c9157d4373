package runtime

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// minGracePeriod is the minimum time between the stop signal and SIGKILL.
const minGracePeriod = 2 * time.Second

// ContainerRequest describes a container to create.
type ContainerRequest struct {
	Pod  *corev1.Pod
	Name string
	// Attempt makes creation idempotent: reusing a number fails with the error class Exists.
	Attempt uint32
	Sandbox Sandbox
	// ImageRef is the Ref of the image that PullImage returned.
	ImageRef string
	Mounts   []Mount
	// Devices are the container edits that device plug-ins request.
	Devices DeviceEdits
	// ServiceEnv holds the Service environment variables. The variables in the container's spec take precedence.
	ServiceEnv []corev1.EnvVar
	// SpecHash is the hash of the pod's spec as submitted.
	SpecHash string
	// TargetID is the container whose PID namespace an ephemeral container joins. It defaults to the running instance
	// of targetContainerName.
	TargetID string
}

// CreateContainer creates a container in a sandbox and returns its ID.
func (c *Client) CreateContainer(ctx context.Context, r ContainerRequest) (string, error) {
	return c.createContainer(ctx, r, false)
}

// createContainer creates a container, or a draft, which no planner starts.
func (c *Client) createContainer(ctx context.Context, r ContainerRequest, isDraft bool) (string, error) {
	key := pod.KeyOf(r.Pod)
	container, kind := pod.Find(&r.Pod.Spec, r.Name)
	if container == nil {
		return "", pod.Errorf(pod.ClassInvalid, convert.ReasonContainerConfig,
			"cannot create container %s of pod %s: the spec has no such container", r.Name, key)
	}
	if err := c.checkFeatures(ctx, r.Pod); err != nil { // the runtime may have been replaced since it created the sandbox
		return "", err
	}
	userNamespaceIDs := r.Sandbox.Users
	sandbox, err := c.sandboxConfig(SandboxRequest{
		Pod: r.Pod, Attempt: r.Sandbox.Attempt, SpecHash: r.SpecHash, MirrorName: r.Sandbox.MirrorName,
	}, userNamespaceIDs)
	if err != nil {
		return "", err
	}
	config, err := c.containerConfig(ctx, r, container, kind)
	if err != nil {
		return "", err
	}
	config.Labels[convert.LabelOwned] = c.owner.label()
	if isDraft {
		convert.MarkDraft(config)
	}
	if err := checkSeccompProfile(r, config.GetLinux().GetSecurityContext().GetSeccomp()); err != nil {
		return "", err
	}
	if err := os.MkdirAll(filepath.Dir(filepath.Join(sandbox.GetLogDirectory(), config.GetLogPath())), logDirMode); err != nil {
		return "", wrapError(err, ReasonCreateContainer, "create the log directory of container %s of pod %s", r.Name, key)
	}
	endCreation := c.leaked.beginCreation(r.Pod.UID)
	created, err := c.cri.CreateContainer(ctx, &runtimeapi.CreateContainerRequest{
		PodSandboxId: r.Sandbox.ID, Config: config, SandboxConfig: sandbox,
	})
	endCreation(err)
	if err != nil {
		return "", pod.OperationError(classifyCreateError(err), ReasonCreateContainer,
			fmt.Sprintf("create container %s of pod %s", r.Name, key), trimRPCPrefix(err))
	}
	c.cache.setOwner(created.GetContainerId(), r.Pod.UID)
	return created.GetContainerId(), nil
}

func (c *Client) containerConfig(
	ctx context.Context, r ContainerRequest, container *corev1.Container, kind pod.Kind,
) (*runtimeapi.ContainerConfig, error) {
	user, err := c.images.imageUser(ctx, r.ImageRef)
	if err != nil {
		return nil, err
	}
	target, err := c.targetContainerID(ctx, r)
	if err != nil {
		return nil, err
	}
	node := c.node()
	recursive, err := c.recursiveReadOnly(ctx, r.Pod, container)
	if err != nil {
		return nil, err
	}
	return convert.ContainerConfig(convert.ContainerInput{
		Pod: r.Pod, Container: container, Kind: kind, Attempt: r.Attempt, Sandbox: r.Sandbox, TargetID: target,
		ImageRef: r.ImageRef, ImageUser: user, Mounts: r.Mounts, SpecHash: r.SpecHash, ServiceEnv: r.ServiceEnv, Node: node,
		Objects: c.options.Objects, Files: c.options.Files, UsesKey: c.options.UsesKey, RecursiveReadOnly: recursive, Devices: r.Devices,
	})
}

// targetContainerID returns the ID of an ephemeral container's target, or "" if it has none.
func (c *Client) targetContainerID(ctx context.Context, r ContainerRequest) (string, error) {
	name := targetName(&r.Pod.Spec, r.Name)
	if name == "" || r.TargetID != "" {
		return r.TargetID, nil
	}
	selector := c.owner.selector(r.Pod.UID)
	selector[convert.LabelContainerName] = name
	list, err := c.cri.ListContainers(ctx, &runtimeapi.ListContainersRequest{Filter: &runtimeapi.ContainerFilter{
		PodSandboxId: r.Sandbox.ID, LabelSelector: selector,
		State: &runtimeapi.ContainerStateValue{State: runtimeapi.ContainerState_CONTAINER_RUNNING},
	}})
	if err != nil {
		return "", wrapError(err, ReasonCreateContainer, "find container %s of pod %s", name, pod.KeyOf(r.Pod))
	}
	if len(list.GetContainers()) == 0 {
		return "", pod.Errorf(pod.ClassNotFound, convert.ReasonContainerConfig,
			"cannot create container %s of pod %s: its target container %s is not running", r.Name, pod.KeyOf(r.Pod), name)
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
	if err := c.leaked.kill(ctx, c.cache.owner(id)); err != nil {
		return wrapError(err, ReasonRunContainer, "start container %s", id)
	}
	_, err := c.cri.StartContainer(ctx, &runtimeapi.StartContainerRequest{ContainerId: id})
	if err != nil {
		return pod.OperationError(classifyStartError(err), ReasonRunContainer, "start container "+id, trimRPCPrefix(err))
	}
	// This also caches the status for the next inspection. Errors are not returned, because the container has started.
	status, err := c.cache.fetchContainer(ctx, id)
	if err == nil {
		startedAt := time.Now()
		err = c.linkLog(status)
		c.options.Observe("LinkLog", time.Since(startedAt), err)
	}
	return nil
}

// StopContainer sends the stop signal, kills the container after the grace period, and waits until it has exited or ctx
// is done. A missing container is not an error.
//
// containerd marks the signal as sent before sending it. If the agent dies in those milliseconds, no later call sends the
// signal, and the container is killed after the grace period. Resending is unsafe: delivery of the first signal is unknown,
// and many programs exit immediately on a second signal.
func (c *Client) StopContainer(ctx context.Context, id string, grace time.Duration) error {
	grace = max(grace, minGracePeriod)
	seconds := int64((grace + time.Second - 1) / time.Second)
	_, err := c.cri.StopContainer(ctx, &runtimeapi.StopContainerRequest{ContainerId: id, Timeout: seconds})
	if isNotFound(err) {
		return nil
	}
	return wrapError(err, ReasonKillContainer, "stop container %s", id)
}

// KillContainer sends SIGKILL to a container's main process, for when the runtime fails to stop it. The runtime detects
// the exit. A container that is not running is not an error.
func (c *Client) KillContainer(ctx context.Context, id string) error {
	return c.processes.killContainer(ctx, id)
}

// SignalContainer sends a signal such as "SIGINT" or "SIGRTMIN+3" to a container's main process, and returns when the process has exited
// or wait has elapsed. It is for runtimes that ignore lifecycle.stopSignal. A container that is not running is not an error.
func (c *Client) SignalContainer(ctx context.Context, id, name string, wait time.Duration) error {
	return c.processes.signalContainer(ctx, id, name, wait)
}

// ProcessExited reports whether a container's main process is gone, even if the runtime has failed to record the exit,
// as on a full disk. The caller must share the runtime's PID namespace. It returns false if the runtime does not respond.
func (c *Client) ProcessExited(ctx context.Context, id string) bool {
	response, err := c.cri.ContainerStatus(ctx, &runtimeapi.ContainerStatusRequest{ContainerId: id, Verbose: true})
	if err != nil {
		return isNotFound(err)
	}
	pid, err := pidOf(response.GetInfo())
	return err != nil || !inContainer(pid, id)
}

// ContainerPID returns the host's PID of a container's main process. It returns 0 if the container is not running, or if its process is
// not visible, as in a virtual machine or in gVisor.
func (c *Client) ContainerPID(ctx context.Context, id string) (int, error) {
	pid, err := visiblePID(ctx, c.cri, id)
	return pid, wrapError(err, "", "inspect container %s", id)
}

// ReopenContainerLog makes the runtime reopen a running container's log file, creating it if needed. The runtime may have
// reopened the file even if the call returns an error.
func (c *Client) ReopenContainerLog(ctx context.Context, id string) error {
	_, err := c.cri.ReopenContainerLog(ctx, &runtimeapi.ReopenContainerLogRequest{ContainerId: id})
	return wrapError(err, "", "reopen the log of container %s", id)
}

// RemoveContainer removes a container and its log symlink, but not its log. A missing container is not an error.
func (c *Client) RemoveContainer(ctx context.Context, id string) error {
	request := &runtimeapi.RemoveContainerRequest{ContainerId: id}
	_, err := c.cri.RemoveContainer(ctx, request)
	if repair := repairFor(err); repair != nil {
		if err = c.leaked.repair(ctx, id, repair); err == nil {
			_, err = c.cri.RemoveContainer(ctx, request)
		}
	}
	if err != nil && !isNotFound(err) {
		return wrapError(err, "", "remove container %s", id)
	}
	startedAt := time.Now()
	err = c.unlinkLog(id)
	c.options.Observe("UnlinkLog", time.Since(startedAt), err)
	return nil
}
