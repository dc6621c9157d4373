package workerdeps

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/kubernetes/pkg/kubelet/envvars"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network/poddns"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/devices"
	"nodelet.dev/nodelet/internal/node/housekeeping"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/server/kubeapi/access"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
)

// Runtime implements podworkers.ContainerRuntime: CRI calls, with the cgroups and images that they require.
type Runtime struct {
	*runtime.Client
	Cgroups        *cgroups.Manager
	Images         *images.Manager
	Events         *events.Log
	Services       *proxy.Proxy
	DNS            *poddns.Manager
	Objects        *objects.Cache
	Volumes        *volumes.Manager
	Devices        *devices.Manager
	Names          PodNamer
	PLEG           *pleg.PLEG
	InitialListing *housekeeping.InitialListing
	PodAPI         *access.PodServer // nil without podAPIAccess
	// AcceptsHiddenVolume is controller.Manager.AcceptsHiddenVolume, called on the sync loop.
	AcceptsHiddenVolume func(ctx context.Context, p *corev1.Pod, container, imageID string) bool
}

// Inspect returns the status of a pod. At startup it comes from the initial pod list.
func (r Runtime) Inspect(ctx context.Context, uid types.UID) (runtime.PodStatus, error) {
	if status := r.InitialListing.Wait(ctx)[uid]; !status.TakenAt.IsZero() {
		return status, nil
	}
	status, err := r.Client.Inspect(ctx, uid)
	if err == nil {
		r.PLEG.Inspected(uid, status)
	}
	return status, err
}

// StopContainer stops a container. The worker then inspects the pod, so the PLEG need not.
func (r Runtime) StopContainer(ctx context.Context, id string, grace time.Duration) error {
	r.PLEG.ExpectExit(id)
	return r.Client.StopContainer(ctx, id, grace)
}

// StopSandbox is like StopContainer for a sandbox.
func (r Runtime) StopSandbox(ctx context.Context, id string) error {
	r.PLEG.ExpectExit(id)
	return r.Client.StopSandbox(ctx, id)
}

// CreateSandbox creates the pod's cgroup, assigns its devices and creates its sandbox. Missing cluster DNS causes no
// event: the default policy requests it, and the node reports once why it serves none.
func (r Runtime) CreateSandbox(ctx context.Context, request runtime.SandboxRequest) (id string, err error) {
	p := request.Pod
	if err := r.Cgroups.Ensure(ctx, p); err != nil {
		return "", err
	}
	request.MirrorName = r.Names.mirrorName(p)
	var warnings []convert.Warning
	err = r.Devices.CreateSandbox(ctx, p, func() (err error) {
		id, err = r.Images.CreateSandbox(ctx, func() (id string, err error) {
			id, warnings, err = r.DNS.CreateSandbox(ctx, request)
			return id, err
		})
		return err
	})
	if err != nil {
		return "", err
	}
	for _, w := range warnings {
		if w.Reason != convert.ReasonMissingClusterDNS {
			r.Events.Pod(p, "", corev1.EventTypeWarning, w.Reason, w.Message)
		}
	}
	return id, nil
}

// ResizeSandbox resizes the pod's cgroup and notifies the runtime.
func (r Runtime) ResizeSandbox(ctx context.Context, p *corev1.Pod, id string, resources pod.Resources) error {
	if err := r.Cgroups.Set(ctx, p, resources); err != nil {
		return err
	}
	return r.Client.ResizeSandbox(ctx, p, id, resources)
}

// PullImage pulls through the image manager, which checks access.
func (r Runtime) PullImage(ctx context.Context, req runtime.ImageRequest) (runtime.Image, error) {
	return r.Images.PullImage(ctx, req.Pod, req.Container, req.Pulling)
}

// CreateContainer adds image volumes, the groups of volumes, devices, Service variables and API credentials to the request.
func (r Runtime) CreateContainer(ctx context.Context, req runtime.ContainerRequest) (id string, err error) {
	p := req.Pod
	// The sandbox may be older than this agent.
	if err := r.Cgroups.Ensure(ctx, p); err != nil {
		return "", err
	}
	if req.Mounts, err = r.Images.ResolveMounts(ctx, p, req.Name, req.Mounts); err != nil {
		return "", err
	}
	req.ServiceEnv = r.serviceEnv(p)
	if err := r.addAPIAccess(ctx, &req); err != nil {
		return "", err
	}
	r.DNS.Prepare(ctx, p, req.Sandbox.ID, req.Sandbox.IPs)
	var hidesVolume bool
	err = r.Devices.Create(ctx, p, req.Name, func(edits pod.DeviceEdits) (err error) {
		release, err := r.Images.HoldTag(ctx, p, req.Name)
		if err != nil {
			return err
		}
		defer release()
		req.Pod, req.Devices = r.Volumes.WithVolumeGroups(p), edits
		if req.Mounts, hidesVolume, err = r.replaceAnonymousVolumes(ctx, req); err == nil {
			id, err = r.Client.CreateContainer(ctx, req)
		}
		return err
	})
	if err == nil {
		r.Images.RecordRun(p, req.Name, req.ImageRef, req.Mounts, hidesVolume)
	}
	return id, err
}

// replaceAnonymousVolumes returns the mounts of a request, and those that keep an image's VOLUME from hiding a part of a durable volume.
// They are not part of the spec, so a running container without them is not restarted. hides reports whether such a VOLUME remains.
func (r Runtime) replaceAnonymousVolumes(ctx context.Context, req runtime.ContainerRequest) (mounts []pod.Mount, hides bool, err error) {
	c, _ := pod.Find(&req.Pod.Spec, req.Name)
	if c == nil || pod.FromCluster(req.Pod) || !pod.WritesDurableVolume(&req.Pod.Spec, c) {
		return req.Mounts, false, nil
	}
	declared, err := r.DeclaredVolumes(ctx, req.ImageRef)
	if err != nil || !slices.ContainsFunc(declared, func(path string) bool { return volumes.WouldHide(req.Pod, c, path) }) {
		return req.Mounts, false, err
	}
	anonymous := volumes.AnonymousVolumes{Users: req.Sandbox.Users, MayHide: func() bool {
		hides = true
		p := req.Pod
		if workload := p.Annotations[pod.CommandOfAnnotation]; workload != "" { // a one-off command starts if its workload does
			p = p.DeepCopy()
			p.Annotations[pod.WorkloadAnnotation] = workload
		}
		return r.Images.MayHideVolume(p, c.Image) || r.AcceptsHiddenVolume(ctx, p, c.Name, req.ImageRef)
	}}
	err = r.WithAnonymousVolumes(ctx, req, func(dirs map[string]string) (err error) {
		anonymous.Dirs = dirs
		mounts, err = r.Volumes.ReplaceAnonymous(ctx, req.Pod, c, req.Mounts, anonymous)
		return err
	})
	return mounts, hides, err
}

// addAPIAccess adds the service account token and the KUBERNETES_SERVICE_* variables. They are not part of the spec, so
// changing podAPIAccess or a role binding restarts no container.
func (r Runtime) addAPIAccess(ctx context.Context, req *runtime.ContainerRequest) (err error) {
	if r.PodAPI == nil {
		return nil
	}
	if files := r.PodAPI.Issue(req.Pod, req.Sandbox.IPs); files != nil {
		req.ServiceEnv = append(req.ServiceEnv, envvars.FromServices([]*corev1.Service{r.Services.APIService()})...)
		req.Mounts, err = r.Volumes.MountServiceAccount(ctx, req.Pod, req.Mounts, files)
	}
	return err
}

// serviceEnv returns the Service environment variables of a pod. A local pod gets those of the cluster too, like the
// kubelet's static pods; local Services take precedence.
func (r Runtime) serviceEnv(p *corev1.Pod) []corev1.EnvVar {
	env := services.ClusterEnv(r.Objects.Services(), p)
	if pod.FromCluster(p) {
		return env
	}
	return append(env, r.Services.Env(p)...)
}
