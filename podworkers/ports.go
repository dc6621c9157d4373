package podworkers

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/probes"
	"nodelet.dev/nodelet/runtime"
)

// ContainerRuntime is the part of [runtime.Client] that workers call. The client documents the methods.
type ContainerRuntime interface {
	Inspect(ctx context.Context, uid types.UID) (PodStatus, error)
	PullImage(ctx context.Context, r runtime.ImageRequest) (runtime.Image, error)

	CreateSandbox(ctx context.Context, r runtime.SandboxRequest) (id string, err error)
	ResizeSandbox(ctx context.Context, p *corev1.Pod, id string, resources Resources) error
	StopSandbox(ctx context.Context, id string) error
	RemoveSandbox(ctx context.Context, id string) error

	CreateContainer(ctx context.Context, r runtime.ContainerRequest) (id string, err error)
	StartContainer(ctx context.Context, id string) error
	ResizeContainer(ctx context.Context, r runtime.ResizeRequest) error
	StopContainer(ctx context.Context, id string, grace time.Duration) error
	RemoveContainer(ctx context.Context, id string) error

	SignalContainer(ctx context.Context, id, signal string, wait time.Duration) error
	KillContainer(ctx context.Context, id string) error
	KillShim(ctx context.Context, sandboxID, containerID string) error
}

// ProbeManager runs the probes of containers. [probes.Manager] implements it.
type ProbeManager interface {
	// Set replaces the probes of a pod without blocking. Unchanged probes keep running.
	Set(p *corev1.Pod, targets []ProbeTarget, results probes.Inbox)
}

// Volumes manages the volumes and directories of pods.
type Volumes interface {
	SetUp(ctx context.Context, p *corev1.Pod) error
	// Refresh updates projected content. If a source is missing, it keeps the old content and returns an error.
	Refresh(ctx context.Context, p *corev1.Pod) error
	// Mounts prepares and returns the mounts of a container.
	Mounts(ctx context.Context, p *corev1.Pod, container string, attempt uint32, ips []string) ([]Mount, error)
	TearDown(ctx context.Context, uid types.UID) error
}

// Messages reads the termination messages of containers.
type Messages interface {
	// TerminationMessage returns the message of an exited container, or the reason why it cannot be read.
	TerminationMessage(p *corev1.Pod, c ContainerStatus) string
}

// Hooks runs lifecycle hooks.
type Hooks interface {
	// Run blocks until the hook completes or ctx is done, and leaves no process behind.
	Run(ctx context.Context, r HookRequest) error
}

// HookRequest describes one run of a hook.
type HookRequest struct {
	Pod *corev1.Pod
	// Container resolves named ports.
	Container   *corev1.Container
	ContainerID string
	Handler     *corev1.LifecycleHandler
	// Address is the pod's IP, or empty if the pod has no IP.
	Address string
}

// HostPorts allocates the node's ports to pods.
type HostPorts interface {
	// Claim reserves all host ports of a pod. If a port is taken, Claim reserves nothing, and returns an error that names
	// the port's holder. It is idempotent.
	Claim(ctx context.Context, p *corev1.Pod) error
	// Adopt reserves the ports of a running pod without a conflict check.
	Adopt(p *corev1.Pod)
	Release(uid types.UID)
}

// Store persists the records of pods. The caller that provides a Store must also store, load and delete the pods' specs.
type Store interface {
	// PutRecord stages a record without waiting for the disk. A crash may lose it.
	PutRecord(uid types.UID, rec Record) error
	// Sync blocks until the pod and its latest record are on disk.
	Sync(uid types.UID) error
}

// Sink receives the output of the workers, on their goroutines. Its methods must not block.
type Sink interface {
	Publish(r Report)
	Event(p *corev1.Pod, e Event)
	// Finished reports that a deleted pod is cleaned up and its worker has exited.
	Finished(p *corev1.Pod)
}

// Batch describes actions that start together. A batch without actions only inspects the pod.
type Batch struct {
	Pod     *corev1.Pod
	Phase   Phase
	Actions []Action
	// Background marks a single hook or graceful stop.
	Background bool
}
