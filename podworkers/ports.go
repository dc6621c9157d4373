package podworkers

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// Runtime is what a worker asks of the container runtime. Errors are
// *pod.Error values with a class. Stopping or removing what does not exist
// succeeds.
type Runtime interface {
	// Inspect lists the pod's sandboxes and containers, in documented order.
	Inspect(ctx context.Context, uid types.UID) (pod.Observation, error)
	CreateSandbox(ctx context.Context, p *corev1.Pod, specHash string, attempt uint32) error
	StopSandbox(ctx context.Context, id string) error
	RemoveSandbox(ctx context.Context, id string) error
	// PullImage makes the image of a container present as its pull policy asks.
	// It calls pulling, if it comes to that, before it asks a registry.
	PullImage(ctx context.Context, p *corev1.Pod, c *corev1.Container, pulling func()) (Image, error)
	CreateContainer(ctx context.Context, req ContainerRequest) error
	StartContainer(ctx context.Context, id string) error
	// StopContainer waits until the container ended, at most grace and a bound.
	StopContainer(ctx context.Context, id string, grace time.Duration) error
	// SignalContainer sends a signal such as "SIGINT" to a container and waits until
	// it has ended, at most so long.
	SignalContainer(ctx context.Context, id, signal string, wait time.Duration) error
	KillContainer(ctx context.Context, id string) error
	// KillShim ends the process that the runtime has beside the containers of a sandbox,
	// and with it all of them. One whose container, if that is given, is alive is left alone.
	KillShim(ctx context.Context, sandboxID, containerID string) error
	RemoveContainer(ctx context.Context, id string) error
	// ResizeSandbox gives a pod as a whole other sizes, which may not be those of its
	// spec yet.
	ResizeSandbox(ctx context.Context, p *corev1.Pod, id string, sizes pod.Resources) error
	// ResizeContainer changes a running container to the sizes of the pod's spec.
	ResizeContainer(ctx context.Context, req ResizeRequest) error
}

// Image is what PullImage found or fetched.
type Image = podsync.Image

// ContainerRequest asks for one container instance.
type ContainerRequest struct {
	Pod      *corev1.Pod
	Name     string
	Attempt  uint32
	Sandbox  pod.Sandbox
	Image    string // as the runtime resolved it
	Mounts   []pod.Mount
	SpecHash string
}

// ResizeRequest asks for other sizes of a running container.
type ResizeRequest struct {
	Pod  *corev1.Pod
	Name string
	ID   string
	// Resource is what is to change: cpu or memory, or both when it is empty.
	Resource corev1.ResourceName
	// Shrinks says that the memory limit may become a tighter one: it is refused
	// while the container uses more than that.
	Shrinks bool
}

// Volumes is what a worker asks of the pod's volumes and directories.
type Volumes interface {
	SetUp(ctx context.Context, p *corev1.Pod) error
	// Refresh brings what volumes were filled with up to date. What cannot be had
	// any more stays, and is an error with pod.ClassMissing.
	Refresh(ctx context.Context, p *corev1.Pod) error
	// Mounts returns the mounts of one container instance, made ready.
	Mounts(ctx context.Context, p *corev1.Pod, container string, attempt uint32, ips []string) ([]pod.Mount, error)
	TearDown(ctx context.Context, uid types.UID) error
}

// Messages knows the last words of containers.
type Messages interface {
	// TerminationMessage returns what an instance that ended left to say, "" for
	// nothing. It looks at the files of the instance, and why that is not possible
	// becomes the message.
	TerminationMessage(p *corev1.Pod, c pod.Container) string
}

// Hooks runs lifecycle hooks.
type Hooks interface {
	// Run runs a hook of a running instance and waits until it has ended or ctx
	// does; then nothing of it is left.
	Run(ctx context.Context, r HookRequest) error
}

// HookRequest asks for one run of a hook.
type HookRequest struct {
	Pod *corev1.Pod
	// Container gives the names of ports and the environment.
	Container   *corev1.Container
	ContainerID string
	Handler     *corev1.LifecycleHandler
	// Address is the pod's, empty when it has none.
	Address string
}

// HostPorts arbitrates the ports of the node between pods.
type HostPorts interface {
	// Claim takes all host ports of the pod, or none and an error that names the
	// holder. Claiming again what the pod holds succeeds.
	Claim(ctx context.Context, p *corev1.Pod) error
	Release(uid types.UID)
}

// Store keeps records durably.
type Store interface {
	// PutRecord stores the record of a pod. It does not wait for the disk, and a crash within
	// some seconds may take it back.
	PutRecord(uid types.UID, rec pod.Record) error
	// Sync returns once all that was stored of a pod is on disk: its newest record, and the pod itself.
	Sync(uid types.UID) error
}

// Sink takes what a worker has to say. Its methods do not block.
type Sink interface {
	Publish(r Report)
	Event(p *corev1.Pod, e plan.Event)
	// Finished says that nothing is left of the pod and its worker has ended.
	Finished(p *corev1.Pod)
}

// Prober runs the probes of containers. What they conclude comes back into the
// mailbox.
type Prober interface {
	// Set replaces the probes of a pod. Those that run already go on; nil ends
	// all. It does not wait for probes that are in flight.
	Set(p *corev1.Pod, targets []pod.ProbeTarget, box *Mailbox)
}

// Report is the newest public state of a pod.
type Report = podsync.Report

// Settings are what all pods of a node have in common.
type Settings = podsync.Settings

// Deps are the ports and settings of all workers.
type Deps struct {
	Settings
	Runtime Runtime
	Volumes Volumes
	// ResetEmptyDir, if set, restores an emptyDir volume that no container is using to its initial state.
	ResetEmptyDir func(ctx context.Context, p *corev1.Pod, volume string) error
	// Messages is asked once for each instance that ended, before its end is recorded.
	Messages Messages
	Hooks    Hooks
	Ports    HostPorts
	Store    Store
	Sink     Sink
	Prober   Prober
	// Now returns the current moment on the clocks that survive a restart.
	Now func() pod.Timestamp
	// CallTimeout bounds an inspection.
	CallTimeout time.Duration
	// Begin, if set, is told of each wave before it runs; a wave without actions
	// only inspects the pod. The wave's calls get the context that it returns, and
	// how the wave ended is told to what it returns beside, after the inspection.
	// Both are quick, and called from all workers.
	Begin func(ctx context.Context, w Wave) (in context.Context, end func([]plan.Result))
	// Acting, if set, is told of each action before it runs, and what it returns is called
	// after it. It may hold an action up for a moment. Both are called from all workers.
	Acting func(p *corev1.Pod, a plan.Action) (done func())

	// Deprecated: Use Settings.HostIPs.
	HostIPs []string
	// Deprecated: Use Settings.RuntimeName.
	RuntimeName string
}

// Wave is a wave that begins, or one action beside the waves.
type Wave struct {
	Pod        *corev1.Pod
	Phase      pod.Phase
	Actions    []plan.Action
	Background bool
	// Deprecated: Use Background.
	Beside bool
}
