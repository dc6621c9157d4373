package workerdeps

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/agent/nodeconfig"
	"nodelet.dev/nodelet/internal/node/hooks"
	"nodelet.dev/nodelet/internal/node/housekeeping"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/probes"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
)

// Workers returns what the workers of pods call. What they say goes to reports.
func (r *Runtime) Workers(reports Reports) *podworkers.Deps {
	return &podworkers.Deps{
		Runtime:  workerRuntime{r.Client, r},
		Volumes:  podVolumes{r.Volumes, r},
		Messages: r.Logs, Hooks: r.newHooks(), Ports: r.ports, Store: r.Store.Soon(), Sink: sink{r, reports},
		Begin: r.Activity.BeginWave, Acting: r.beginAction, Prober: workerProber{r.Prober}, Now: r.Now,
		CallTimeout: r.Started.RuntimeRequestTimeout.Duration,
		Settings: podworkers.Settings{
			Limits: func() plan.Limits { return nodeconfig.Limits(r.Current.Load()) }, HostIPs: r.Facts.HostIPs, RuntimeName: "containerd",
			Uses: r.usesLike,
		},
	}
}

// Uses is a [pod.UsesFunc].
func (r *Runtime) Uses(p *corev1.Pod, container string) string { return r.usesLike(p, container, "") }

func (r *Runtime) usesLike(p *corev1.Pod, container, like string) string {
	c, _ := pod.Find(&p.Spec, container)
	if c == nil {
		return ""
	}
	return r.usesKey.Uses(p, c, r.Objects, like)
}

// workerRuntime is the runtime as the workers ask for it.
type workerRuntime struct {
	*runtime.Client
	of *Runtime
}

// CreateSandbox makes the sandbox of a pod in the control group of the pod. That there is no
// cluster DNS is no event: the usual policy asks for it, and one machine has none.
func (r workerRuntime) CreateSandbox(ctx context.Context, p *corev1.Pod, specHash string, attempt uint32) error {
	if err := r.of.Cgroups.Ensure(ctx, p); err != nil {
		return err
	}
	if _, err := r.Client.CreateSandbox(ctx, runtime.SandboxRequest{Pod: p, Attempt: attempt, SpecHash: specHash}); err != nil {
		return err
	}
	for _, w := range r.SandboxWarnings(p) {
		if w.Reason != convert.ReasonMissingClusterDNS {
			r.of.Events.Pod(p, "", corev1.EventTypeWarning, w.Reason, w.Message)
		}
	}
	return nil
}

// ResizeSandbox gives the pod as a whole other sizes: in its control group, and
// the runtime is told.
func (r workerRuntime) ResizeSandbox(ctx context.Context, p *corev1.Pod, id string, sizes pod.Resources) error {
	if err := r.of.Cgroups.Set(ctx, p, sizes); err != nil {
		return err
	}
	return r.Client.ResizeSandbox(ctx, p, id, sizes)
}

func (r workerRuntime) PullImage(ctx context.Context, p *corev1.Pod, c *corev1.Container, pulling func()) (podworkers.Image, error) {
	return r.of.Images.PullImage(ctx, p, c, pulling)
}

func (r workerRuntime) CreateContainer(ctx context.Context, req podworkers.ContainerRequest) error {
	// The sandbox may be older than this agent.
	if err := r.of.Cgroups.Ensure(ctx, req.Pod); err != nil {
		return err
	}
	mounts, err := r.of.Images.ResolveMounts(ctx, req.Pod, req.Name, req.Mounts)
	if err != nil {
		return err
	}
	_, err = r.Client.CreateContainer(ctx, runtime.ContainerRequest{
		Pod: req.Pod, Name: req.Name, Attempt: req.Attempt, Sandbox: req.Sandbox,
		ImageRef: req.Image, Mounts: mounts, SpecHash: req.SpecHash, ServiceEnv: r.of.serviceEnv(req.Pod),
	})
	return err
}

func (r workerRuntime) ResizeContainer(ctx context.Context, req podworkers.ResizeRequest) error {
	return r.Client.ResizeContainer(ctx, runtime.ResizeRequest(req))
}

// podVolumes joins the volumes with the text of the hosts file.
type podVolumes struct {
	*volumes.Manager
	of *Runtime
}

// TearDown removes what is on the machine for a pod that has ended.
func (v podVolumes) TearDown(ctx context.Context, uid types.UID) error {
	v.of.Images.Forget(uid)
	return housekeeping.TearDown(ctx, v.of.Cgroups, v.Manager, uid)
}

func (v podVolumes) Mounts(ctx context.Context, p *corev1.Pod, container string, attempt uint32, ips []string) ([]pod.Mount, error) {
	r := volumes.Request{Pod: p, Container: container, Attempt: attempt}
	if hasSubPathExpr(p, container) {
		var err error
		if r.SubPaths, err = v.of.Client.SubPaths(p, container, ips); err != nil {
			return nil, err
		}
	}
	if !p.Spec.HostNetwork && len(ips) == 0 {
		return v.Manager.Mounts(ctx, r)
	}
	for names := v.of.Services.Hosts(p.Namespace); ; {
		var err error
		if r.HostsText, err = v.of.hostsText(p, ips, names); err != nil {
			return nil, err
		}
		mounts, err := v.Manager.Mounts(ctx, r)
		// Names that changed before the file was there are in no update of it.
		before := names
		if names = v.of.Services.Hosts(p.Namespace); err != nil || names == before {
			return mounts, err
		}
	}
}

func hasSubPathExpr(p *corev1.Pod, container string) bool {
	c, _ := pod.Find(&p.Spec, container)
	return c != nil && slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.SubPathExpr != "" })
}

// workerHooks runs hooks as the workers ask for it.
type workerHooks struct{ *hooks.Runner }

func (h workerHooks) Run(ctx context.Context, r podworkers.HookRequest) error {
	return h.Runner.Run(ctx, hooks.Request(r))
}

func (r *Runtime) newHooks() workerHooks {
	return workerHooks{&hooks.Runner{Execer: r.Client, FellBack: func(q hooks.Request, message string) {
		r.Metrics.HookFellBack()
		r.Events.Pod(q.Pod, q.Container.Name, corev1.EventTypeWarning, hooks.ReasonFallback, message)
	}}}
}

// workerProber is the prober as the workers ask for it.
type workerProber struct{ *probes.Manager }

func (p workerProber) Set(of *corev1.Pod, targets []pod.ProbeTarget, box *podworkers.Mailbox) {
	p.Manager.Set(of, targets, box)
}

// newProber returns a prober whose probes end with ctx.
func (r *Runtime) newProber(ctx context.Context) *probes.Manager {
	return probes.New(ctx, probes.Options{
		Execer: r.Client, UserAgent: probes.DefaultUserAgent + " nodelet/" + r.Version,
		Event: func(p *corev1.Pod, e probes.Event) {
			r.Events.Pod(p, e.Container, corev1.EventTypeWarning, e.Reason, e.Message)
		},
		Observe: func(p *corev1.Pod, container string, kind pod.ProbeKind, result probes.Result, took time.Duration) {
			if result == probes.Warning { // which is a success
				result = probes.Success
			}
			r.Probed.Ran(metrics.Probe{Namespace: p.Namespace, Pod: p.Name, Container: container, UID: p.UID, Type: kind.String()}, result.String(),
				result == probes.Timeout, took)
		},
	})
}

// Reports takes what workers say of their pods. Its methods do not block.
type Reports interface {
	Put(r podworkers.Report)
	// Finish says that nothing is left of a pod, nor its worker.
	Finish(uid types.UID)
}

// sink takes what workers say.
type sink struct {
	*Runtime
	reports Reports
}

func (s sink) Publish(r podworkers.Report) {
	before := s.Pods.Put(r)
	s.reports.Put(r)
	s.Activity.Report(before, r)
	s.Services.PodChanged(before, r)
}

func (s sink) Event(p *corev1.Pod, e plan.Event) {
	s.Events.Pod(p, e.Container, e.Type, e.Reason, e.Message)
}

func (s sink) Finished(p *corev1.Pod) {
	s.Logs.Remove(p.UID, pod.KeyOf(p))
	s.Activity.Forget(p.UID)
	s.Users.Release(p.UID)
	s.reports.Finish(p.UID)
}
