package workerdeps

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/devices"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
)

// Runtime implements podworkers.Runtime: CRI calls, with the cgroups and images that they require.
type Runtime struct {
	*runtime.Client
	Cgroups  *cgroups.Manager
	Images   *images.Manager
	Events   *events.Log
	Services *proxy.Proxy
	Objects  *objects.Holder
	Volumes  *volumes.Manager
	Devices  *devices.Manager
}

// CreateSandbox creates the pod's cgroup and then its sandbox. Missing cluster DNS causes no event:
// the default policy requests it, and the node reports once why it serves none.
func (r Runtime) CreateSandbox(ctx context.Context, p *corev1.Pod, specHash string, attempt uint32) error {
	if err := r.Cgroups.Ensure(ctx, p); err != nil {
		return err
	}
	request := runtime.SandboxRequest{Pod: p, Attempt: attempt, SpecHash: specHash, ClusterDNS: r.nameserver(ctx, p)}
	if _, err := r.Client.CreateSandbox(ctx, request); err != nil {
		return err
	}
	for _, w := range request.Warnings(r.Client) {
		if w.Reason != convert.ReasonMissingClusterDNS {
			r.Events.Pod(p, "", corev1.EventTypeWarning, w.Reason, w.Message)
		}
	}
	return nil
}

// nameserver returns the address of the node's DNS server, or "" if there is none that the pod can reach.
func (r Runtime) nameserver(ctx context.Context, p *corev1.Pod) string {
	address := r.Services.AwaitDNS(ctx, p, nil)
	if address == "" || p.Spec.HostNetwork {
		return address
	}
	if status, err := r.Status(ctx); err == nil && status.PodsBypassHost { // creating the sandbox reports an error
		return ""
	}
	return address
}

// ResizeSandbox resizes the pod's cgroup and notifies the runtime.
func (r Runtime) ResizeSandbox(ctx context.Context, p *corev1.Pod, id string, sizes pod.Resources) error {
	if err := r.Cgroups.Set(ctx, p, sizes); err != nil {
		return err
	}
	return r.Client.ResizeSandbox(ctx, p, id, sizes)
}

// PullImage pulls through the image manager, which checks access.
func (r Runtime) PullImage(ctx context.Context, p *corev1.Pod, c *corev1.Container, pulling func()) (podworkers.Image, error) {
	return r.Images.PullImage(ctx, p, c, pulling)
}

// CreateContainer adds image volumes, the groups of volumes, devices and Service variables to the request.
func (r Runtime) CreateContainer(ctx context.Context, req podworkers.ContainerRequest) error {
	// The sandbox may be older than this agent.
	if err := r.Cgroups.Ensure(ctx, req.Pod); err != nil {
		return err
	}
	mounts, err := r.Images.ResolveMounts(ctx, req.Pod, req.Name, req.Mounts)
	if err != nil {
		return err
	}
	return r.Devices.Create(ctx, req.Pod, req.Name, func(edits pod.DeviceEdits) error {
		_, err := r.Client.CreateContainer(ctx, runtime.ContainerRequest{
			Pod: r.Volumes.WithVolumeGroups(req.Pod), Name: req.Name, Attempt: req.Attempt, Sandbox: req.Sandbox,
			ImageRef: req.Image, Mounts: mounts, Devices: edits, SpecHash: req.SpecHash, ServiceEnv: r.serviceEnv(req.Pod),
		})
		return err
	})
}

// ResizeContainer implements podworkers.Runtime.
func (r Runtime) ResizeContainer(ctx context.Context, req podworkers.ResizeRequest) error {
	return r.Client.ResizeContainer(ctx, runtime.ResizeRequest(req))
}

// serviceEnv returns the Service environment variables of a pod.
func (r Runtime) serviceEnv(p *corev1.Pod) []corev1.EnvVar {
	if pod.FromCluster(p) {
		return services.ClusterEnv(r.Objects.Services(), p)
	}
	return r.Services.Env(p)
}
