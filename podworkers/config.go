package podworkers

import (
	"cmp"
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host/sched"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// Config holds the dependencies of the workers. Runtime and RootDir are enough; every other field has a default.
// The defaults have no pod cgroups, devices, pull secrets, log rotation or garbage collection.
type Config struct {
	Settings
	// Runtime must be a [runtime.Client], or embed one, unless Now, Prober, Hooks, Volumes and Messages are all set.
	Runtime ContainerRuntime
	// RootDir holds the default state file and volumes. No other agent may use it.
	RootDir string

	// Prober defaults to a [probes.Manager] on Runtime.
	Prober ProbeManager
	// Hooks defaults to a [HookRunner] on Runtime.
	Hooks Hooks
	// Volumes defaults to emptyDir, hostPath and downwardAPI volumes. A pod that needs a ConfigMap, Secret or claim waits.
	Volumes Volumes
	// ResetEmptyDir empties an unused emptyDir volume. It belongs to Volumes, and is optional.
	ResetEmptyDir func(ctx context.Context, p *corev1.Pod, volume string) error
	// Messages defaults to the files of the default volumes and to container logs, which are then removed with their
	// pod. A caller that replaces Volumes must also mount and read the termination message files.
	Messages Messages
	// Ports defaults to an in-memory table.
	Ports HostPorts
	// Store defaults to a state file, from which [Open] resumes the pods of the previous run. Another
	// store works with [Workers.StartWorker], but not with [Workers.UpdatePod].
	Store Store
	// Sink defaults to logging events.
	Sink Sink

	// Now defaults to the node's wall and boot clocks.
	Now func() Timestamp
	// Scheduler defaults to the Go runtime.
	Scheduler Scheduler
	// InspectTimeout limits an inspection of a pod. The default is two minutes.
	InspectTimeout time.Duration

	// OnBatch, if set, is called before each batch, which then uses the returned context. It must not block.
	OnBatch func(ctx context.Context, b Batch) (traced context.Context, done func([]ActionResult))
	// OnAction, if set, is called before each action except pulls. It may block briefly.
	OnAction func(p *corev1.Pod, a Action) (done func())
}

// setDefaults fills in the fields that need nothing from the node.
func (c *Config) setDefaults() {
	if c.Plan == nil {
		c.Plan = plan.Compute
	}
	if c.Limits == nil {
		c.Limits = plan.DefaultLimits
	}
	if c.CurrentHostIPs == nil {
		c.CurrentHostIPs = func() []string { return c.HostIPs }
	}
	if c.OnBatch == nil {
		c.OnBatch = func(ctx context.Context, _ Batch) (context.Context, func([]ActionResult)) {
			return ctx, func([]ActionResult) {}
		}
	}
	if c.OnAction == nil {
		c.OnAction = func(*corev1.Pod, Action) func() { return func() {} }
	}
	if c.Sink == nil {
		c.Sink = logSink{}
	}
	if c.Scheduler == nil {
		c.Scheduler = sched.Real{}
	}
	c.InspectTimeout = cmp.Or(c.InspectTimeout, 2*time.Minute)
}

// logSink is the default [Sink].
type logSink struct{}

func (logSink) Publish(Report)       {}
func (logSink) Finished(*corev1.Pod) {}

func (logSink) Event(p *corev1.Pod, e Event) {
	klog.InfoS("Event occurred", "pod", klog.KObj(p), "container", e.Container, "type", e.Type, "reason", e.Reason, "message", e.Message)
}
