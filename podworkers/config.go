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
//
// With the defaults, a field of a pod works as it does in the nodelet agent, unless the field is listed here. [Workers.UpdatePod]
// rejects extended resources, image volumes and fileKeyRef. If Runtime wraps the client, these three only cause a warning. The following
// fields are ignored: the pod runs, and Sink gets a Warning event with the reason IgnoredField, which names the field.
//
//	no admission       nodeSelector, required nodeAffinity, priority, priorityClassName, preemptionPolicy
//	no pod cgroup      spec.resources, which only limits each container by itself
//	no eviction        ephemeral-storage, and the sizeLimit of an emptyDir on disk
//	no API, Services   serviceAccountName, automountServiceAccountToken, readinessGates, the DNS name of a subdomain
//	no pull secrets    imagePullSecrets; see Credentials in [runtime.Options]
//	annotations        nodelet.dev/stopped, pull-fallback and, without Uses, restart-on-change
//
// The annotations of workloads, such as nodelet.dev/on-failure, cause a warning with the reason UnknownAnnotation.
//
// Some fields need a setting in [runtime.Options]. Without ResolvConf, dnsPolicy gets the IgnoredField warning.
// runtimeClassName needs RuntimeHandler, hostUsers needs Users, and a local seccomp profile must exist (see
// Node.SeccompDir). Otherwise the pod waits, and its status says why. Every sysctl and privilege is allowed.
//
// There is no garbage collection: dead containers and sandboxes stay until their pod is deleted, logs are not rotated, and
// images are never removed. To remove an older instance of a container, find its ID in [Report].Observed, and call
// [runtime.Client.RemoveContainer].
type Config struct {
	// Runtime must be or embed a [runtime.Client], unless Now, Prober, Hooks, Volumes and Messages are all set. A wrapper
	// that does not embed its client should forward SetDefaultOwner and Adopt. Otherwise the client gets no default owner,
	// and does not adopt the pods that the program created before it had an owner.
	Runtime ContainerRuntime
	// RootDir is the absolute path of the directory for the default state file and volumes. No other program may use this
	// directory. The default owner of the pods is derived from the path, so the nodelet agent and programs with a different
	// RootDir can share the runtime without seeing these pods.
	RootDir string

	// Prober defaults to a [probes.Manager] on Runtime.
	Prober ProbeManager
	// Hooks defaults to a [HookRunner] on Runtime.
	Hooks Hooks
	// Volumes defaults to emptyDir, hostPath, nfs, downwardAPI, configMap, secret and projected volumes. Their data comes from
	// Objects in [runtime.Options], and [Workers.Resync] updates it. A pod that mounts a claim gets a warning, and waits.
	Volumes Volumes
	// ResetEmptyDir empties an unused emptyDir volume. It is optional, and applies only if the caller also sets Volumes.
	ResetEmptyDir func(ctx context.Context, p *corev1.Pod, volume string) error
	// ResetHosts writes the whole hosts file of a pod before a container starts. It is optional, and applies only if the caller also
	// sets Volumes.
	ResetHosts func(ctx context.Context, p *corev1.Pod, ips []string) error
	// ResetResolvConf undoes the edits of a sandbox's resolv.conf before the only container of a pod starts in place. It is optional.
	ResetResolvConf func(ctx context.Context, p *corev1.Pod, sandboxID string, ips []string)
	// Messages defaults to reading termination messages from the files of the default volumes and from container logs. With
	// this default, a pod's logs are removed with the pod. A caller that replaces Volumes must also mount and read the
	// termination message files.
	Messages Messages
	// Ports defaults to an in-memory table, which does not know the host ports of other programs' pods. If two programs map
	// the same port, only one pod gets the traffic.
	Ports HostPorts
	// Store defaults to a state file, from which [Open] resumes the pods of the previous run. A custom store works with
	// [Workers.StartWorker], but not with [Workers.UpdatePod].
	Store Store
	// Sink defaults to logging events.
	Sink Sink

	// RuntimeName is the scheme of container IDs in a status. The default is "containerd".
	RuntimeName string
	// HostIPs returns the node's addresses, primary first. It defaults to Node.HostIPs in [runtime.Options], and then to the detected
	// addresses. Like Limits and Uses, it must be safe for concurrent use, and must not block.
	HostIPs func() []string
	// Limits returns the back-off periods, which default to the kubelet's.
	Limits func() Limits
	// Uses, if set, enables the annotation nodelet.dev/restart-on-change. It returns [convert.UsesKey.Hash] of the container, with the
	// UsesKey of [runtime.Options] and the result of [runtime.Client.Objects].
	Uses func(p *corev1.Pod, container, runningHash string) string

	// DataChecker serves the rollbacks of the nodelet agent. Other programs leave it unset.
	DataChecker DataChecker
	// Plan replaces the planner in nodelet's simulator.
	Plan Planner
	// Now defaults to the node's wall and boot clocks.
	Now func() Timestamp
	// Scheduler defaults to the Go runtime.
	Scheduler Scheduler
	// InspectTimeout limits an inspection of a pod. The default is two minutes.
	InspectTimeout time.Duration

	// OnBatch, if set, is called before each batch, which then uses the returned context. OnBatch must not block.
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
	if c.DataChecker == nil {
		c.DataChecker = noDataChecker{}
	}
	if c.Scheduler == nil {
		c.Scheduler = sched.Real{}
	}
	c.RuntimeName = cmp.Or(c.RuntimeName, "containerd")
	c.InspectTimeout = cmp.Or(c.InspectTimeout, 2*time.Minute)
}

// logSink is the default [Sink].
type logSink struct{}

func (logSink) Publish(Report)       {}
func (logSink) Finished(*corev1.Pod) {}

func (logSink) Event(p *corev1.Pod, e Event) {
	klog.InfoS("Event occurred", "pod", klog.KObj(p), "container", e.Container, "type", e.Type, "reason", e.Reason, "message", e.Message)
}
