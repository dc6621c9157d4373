package podworkers

import (
	"cmp"
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/probes"
	"nodelet.dev/nodelet/runtime"
)

// New returns workers without defaults. Each worker reads deps when it starts.
//
// Deprecated: Use [Open].
func New(ctx context.Context, deps *Deps) *Workers {
	if deps.HostIPs == nil {
		deps.HostIPs = deps.Settings.HostIPs
	}
	deps.RuntimeName = cmp.Or(deps.RuntimeName, deps.Settings.RuntimeName)
	deps.Plan, deps.Settings.HostIPs, deps.Settings.RuntimeName = plan.Compute, deps.HostIPs, deps.RuntimeName
	w := newWorkers(ctx, deps.config)
	w.reports.discard = true
	return w
}

// Deps holds the dependencies of the workers.
//
// Deprecated: Use [Config].
type Deps struct {
	Settings
	Runtime       Runtime
	Volumes       Volumes
	ResetEmptyDir func(ctx context.Context, p *corev1.Pod, volume string) error
	Messages      Messages
	Hooks         Hooks
	Ports         HostPorts
	Store         Store
	Sink          Sink
	Prober        Prober
	Now           func() Timestamp
	CallTimeout   time.Duration
	Begin         func(ctx context.Context, w Wave) (in context.Context, end func([]ActionResult))
	Acting        func(p *corev1.Pod, a Action) (done func())
	HostIPs       []string
	RuntimeName   string
}

func (d *Deps) config() *Config {
	c := &Config{
		Settings: d.Settings, Runtime: legacyRuntimeAdapter{d.Runtime}, Prober: legacyProberAdapter{d.Prober}, Hooks: d.Hooks,
		Volumes: d.Volumes, ResetEmptyDir: d.ResetEmptyDir, Messages: d.Messages, Ports: d.Ports, Store: d.Store, Sink: d.Sink,
		Now: d.Now, InspectTimeout: d.CallTimeout, OnAction: d.Acting,
	}
	if d.Begin != nil {
		c.OnBatch = func(ctx context.Context, b Batch) (context.Context, func([]ActionResult)) {
			return d.Begin(ctx, Wave{Pod: b.Pod, Phase: b.Phase, Actions: b.Actions, Background: b.Background, Beside: b.Background})
		}
	}
	c.setDefaults()
	return c
}

// Wave describes actions that start together.
//
// Deprecated: Use [Batch].
type Wave struct {
	Pod                *corev1.Pod
	Phase              Phase
	Actions            []Action
	Background, Beside bool
}

// Runtime is the container runtime of [Deps].
//
// Deprecated: Use [ContainerRuntime], which [runtime.Client] implements.
type Runtime interface {
	Inspect(ctx context.Context, uid types.UID) (PodStatus, error)
	CreateSandbox(ctx context.Context, p *corev1.Pod, specHash string, attempt uint32) error
	StopSandbox(ctx context.Context, id string) error
	RemoveSandbox(ctx context.Context, id string) error
	PullImage(ctx context.Context, p *corev1.Pod, c *corev1.Container, pulling func()) (Image, error)
	CreateContainer(ctx context.Context, req ContainerRequest) error
	StartContainer(ctx context.Context, id string) error
	StopContainer(ctx context.Context, id string, grace time.Duration) error
	SignalContainer(ctx context.Context, id, signal string, wait time.Duration) error
	KillContainer(ctx context.Context, id string) error
	KillShim(ctx context.Context, sandboxID, containerID string) error
	RemoveContainer(ctx context.Context, id string) error
	ResizeSandbox(ctx context.Context, p *corev1.Pod, id string, resources Resources) error
	ResizeContainer(ctx context.Context, req ResizeRequest) error
}

// Image is the result of a pull: Ref, SizeBytes, Present, Took, Waited (which includes Took) and Instead.
//
// Deprecated: Use [runtime.Image].
type Image = podsync.Image

// ContainerRequest describes a container to create.
//
// Deprecated: Use [runtime.ContainerRequest].
type ContainerRequest struct {
	Pod      *corev1.Pod
	Name     string
	Attempt  uint32
	Sandbox  SandboxStatus
	Image    string
	Mounts   []Mount
	SpecHash string
}

// ResizeRequest describes the resize of a container.
//
// Deprecated: Use [runtime.ResizeRequest].
type ResizeRequest runtime.ResizeRequest

type legacyRuntimeAdapter struct{ Runtime }

func (rt legacyRuntimeAdapter) CreateSandbox(ctx context.Context, r runtime.SandboxRequest) (string, error) {
	return "", rt.Runtime.CreateSandbox(ctx, r.Pod, r.SpecHash, r.Attempt)
}

func (rt legacyRuntimeAdapter) PullImage(ctx context.Context, r runtime.ImageRequest) (runtime.Image, error) {
	i, err := rt.Runtime.PullImage(ctx, r.Pod, r.Container, r.Pulling)
	return runtime.Image{
		Ref: i.Ref, SizeBytes: i.SizeBytes, Present: i.Present, Took: i.Took, Waited: i.Waited - i.Took, Instead: i.Instead,
	}, err
}

func (rt legacyRuntimeAdapter) CreateContainer(ctx context.Context, r runtime.ContainerRequest) (string, error) {
	return "", rt.Runtime.CreateContainer(ctx, ContainerRequest{
		Pod: r.Pod, Name: r.Name, Attempt: r.Attempt, Sandbox: r.Sandbox, Image: r.ImageRef, Mounts: r.Mounts, SpecHash: r.SpecHash,
	})
}

func (rt legacyRuntimeAdapter) ResizeContainer(ctx context.Context, r runtime.ResizeRequest) error {
	return rt.Runtime.ResizeContainer(ctx, ResizeRequest(r))
}

// Prober is the probe manager of [Deps].
//
// Deprecated: Use [ProbeManager], which [probes.Manager] implements.
type Prober interface {
	Set(p *corev1.Pod, targets []ProbeTarget, queue *Mailbox)
}

type legacyProberAdapter struct{ Prober }

func (a legacyProberAdapter) Set(p *corev1.Pod, targets []ProbeTarget, results probes.Inbox) {
	queue, _ := results.(*updateQueue) // workers pass nothing else
	a.Prober.Set(p, targets, (*Mailbox)(queue))
}

// Start starts the worker of a pod.
//
// Deprecated: Use [Workers.StartWorker] or [Workers.UpdatePod].
func (w *Workers) Start(p *corev1.Pod, specHash string, rec Record, seen ...PodStatus) *Mailbox {
	var latest PodStatus
	for _, s := range seen {
		if s.TakenAt.After(latest.TakenAt) {
			latest = s
		}
	}
	w.StartWorker(p, specHash, rec, latest)
	return w.Get(p.UID)
}

// Get returns the mailbox of a pod's worker, or nil.
//
// Deprecated: Use [Workers.Dispatch].
func (w *Workers) Get(uid types.UID) *Mailbox {
	if entry := w.pods[uid]; entry != nil {
		return (*Mailbox)(entry.updates)
	}
	return nil
}

// Each calls f for every worker.
//
// Deprecated: Use [Workers.UIDs].
func (w *Workers) Each(f func(types.UID, *Mailbox)) {
	for uid := range w.pods {
		f(uid, w.Get(uid))
	}
}

// Poke makes every worker sync its pod.
//
// Deprecated: Use [Workers.Resync].
func (w *Workers) Poke() { w.Resync() }

// Deletion returns the request to delete the pod, or nil.
//
// Deprecated: Use the record's Deletion method.
func Deletion(rec Record) *pod.Stop { return rec.Deletion() }

// Mailbox queues updates for one worker. It is safe for concurrent use.
//
// Deprecated: Use [Workers.Dispatch].
type Mailbox updateQueue

func (m *Mailbox) add(u Update) { (*updateQueue)(m).add(u) }

// Poke queues an empty [Update].
func (m *Mailbox) Poke() { m.add(Update{}) }

// PutPod queues [Update.Pod].
func (m *Mailbox) PutPod(p *corev1.Pod) { m.add(Update{Pod: p}) }

// PutResize queues [Update.Resize].
func (m *Mailbox) PutResize(p *corev1.Pod, pending *PendingResize) {
	m.add(Update{Pod: p, Resize: true, PendingResize: pending})
}

// PutStop queues [Update.Stop].
func (m *Mailbox) PutStop(req StopRequest) { m.add(Update{Stop: &req}) }

// PutSuspend queues [Update.Suspend], or [Update.Resume] if req is nil.
func (m *Mailbox) PutSuspend(req *SuspendRequest) { m.add(Update{Suspend: req, Resume: req == nil}) }

// PutPause is PutSuspend.
func (m *Mailbox) PutPause(req *SuspendRequest) { m.PutSuspend(req) }

// PutRestart queues [Update.Restart].
func (m *Mailbox) PutRestart(req RestartRequest) { m.add(Update{Restart: &req}) }

// Retry queues [Update.Retry].
func (m *Mailbox) Retry() { m.add(Update{Retry: true}) }

// PutObjects is Retry.
func (m *Mailbox) PutObjects() { m.Retry() }

// PutObservation queues [Update.Status].
func (m *Mailbox) PutObservation(s PodStatus) { m.add(Update{Status: &s}) }

// PutListed queues the pod's part of a relist.
func (m *Mailbox) PutListed(s PodStatus) { (*updateQueue)(m).addRelisted(s) }

// PutProbeResults queues probe results.
func (m *Mailbox) PutProbeResults(r probes.ProbeResults) { (*updateQueue)(m).PutProbeResults(r) }

// PutVerdicts is PutProbeResults.
func (m *Mailbox) PutVerdicts(r probes.ProbeResults) { m.PutProbeResults(r) }
