package agent

import (
	"context"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/agent/apiview"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/cluster/registration"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/server/kubeapi"
)

const (
	// startupWait is how long a new agent delays reads until it knows all objects. Informers would treat a missing
	// object as deleted.
	startupWait = 5 * time.Second
	// readSyncTimeout limits the wait for the manifest directory. After a timeout, reads do not wait for readSyncPause.
	readSyncTimeout, readSyncPause = 3 * time.Second, time.Minute
	// healthTimeout limits the runtime calls for the Node's status, and healthMaxAge their rate.
	healthTimeout, healthMaxAge = 3 * time.Second, 5 * time.Second
)

// kubeView is the source of the read-only Kubernetes API.
type kubeView struct {
	a *Agent
	// syncAfter is the uptime before which reads do not wait for the manifest directory.
	syncAfter atomic.Int64

	// Only snapshot uses the remaining fields.
	view            apiview.View
	node            registration.Input
	healthCheckedAt time.Time
	created         metav1.Time
}

// newKubeAPI returns the handler of the read-only Kubernetes API. It does no background work between requests.
func (a *Agent) newKubeAPI(ctx context.Context) http.Handler {
	version := registration.StandaloneVersion(a.Version)
	created, _ := fileTimes(a.cfg.RootDirectory)
	k := &kubeView{a: a, created: metav1.NewTime(created)}
	k.node.System, k.node.Port = registration.SystemInfo("/", a.NodeInfo, version), a.services.APIPort
	return kubeapi.New(ctx, kubeapi.Options{
		Version: version, Kubelet: a, Snapshot: k.snapshot, Sync: k.sync,
		Usage: func(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, error) {
			p, err := a.statsProvider()
			if err != nil {
				return nil, err
			}
			return p.Usage(ctx, pods)
		},
	})
}

// sync keeps `kubectl rollout status` after `nodelet apply` from reporting on the previous version.
func (k *kubeView) sync(ctx context.Context) error {
	if k.a.Uptime() >= time.Duration(k.syncAfter.Load()) {
		callCtx, cancel := context.WithTimeout(ctx, readSyncTimeout)
		defer cancel()
		if !k.a.syncSources(callCtx) && ctx.Err() == nil {
			k.syncAfter.Store(int64(k.a.Uptime() + readSyncPause))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	return k.a.waitForLoop(ctx)
}

func (k *kubeView) snapshot(ctx context.Context) (out kubeapi.Snapshot, err error) {
	a := k.a
	for !a.Cache.Sources().Complete() && a.Uptime() < startupWait && ctx.Err() == nil {
		host.Sleep(ctx, 50*time.Millisecond)
	}
	in := apiview.Input{
		Node:               k.describeNode(ctx),
		ManifestChangeTime: func(origin string) time.Time { _, changed := fileTimes(origin); return changed },
		Binding:            func(key types.NamespacedName) pv.Binding { c, _ := a.loop.claims.Get(key); return c.Binding },
	}
	a.WaitForSync(ctx)
	snapshot := a.Snapshot()
	out.StateChanged, in.Workloads, in.Namespaces = snapshot.Outdated, snapshot.Workloads, snapshot.Namespaces
	in.Failures = a.FailedReleases(snapshot)
	in.Events, _, out.EventsChanged = a.events.Since(0)
	in.Now, in.Pods, in.Services = time.Now(), a.PodList(snapshot).Items, a.services.States()
	for _, kind := range apis.Kinds() {
		if kind != apis.KindNamespace { // in.Namespaces has their merged copies
			in.Objects = append(in.Objects, a.components.Objects.List(kind)...)
		}
	}
	if endpoints := a.services.APIEndpoints(); endpoints != nil {
		in.Objects = append(in.Objects, endpoints)
	}
	in.StoredOnly = a.components.Objects.StoredOnlyObjects()
	for _, s := range snapshot.SidecarSets {
		in.Objects = append(in.Objects, s.Object())
	}
	out.Objects = k.view.Project(in)
	return out, nil
}

func (k *kubeView) describeNode(ctx context.Context) corev1.Node {
	a, in := k.a, &k.node
	if time.Since(k.healthCheckedAt) >= healthMaxAge {
		callCtx, cancel := context.WithTimeout(ctx, healthTimeout)
		defer cancel()
		if status, err := a.client.Status(callCtx); err == nil {
			in.Runtime = status
		}
		problems := nodeProblems(a.Checks(callCtx), a.SuspensionReason())
		if ctx.Err() == nil { // a client disconnect is not a node problem
			in.Problems, k.healthCheckedAt = problems, time.Now()
		}
	}
	c := a.Current.Load()
	in.HostIPs = a.components.Network.NodeIPs()
	in.NodeInfo, in.MaxPods, in.Pressures = a.NodeInfoWithDevices(), c.MaxPods, a.Pressures()
	return corev1.Node{
		Name: a.NodeInfo.Name, Labels: node.Labels(c.NodeLabels, a.NodeInfo.Name), CreationTimestamp: k.created,
		Spec:   corev1.NodeSpec{Unschedulable: a.SuspensionReason() != ""},
		Status: registration.Status(*in),
	}
}

// fileTimes returns when a file was created and last changed. Unknown times, as for a URL, are zero.
func fileTimes(path string) (created, changed time.Time) {
	var s unix.Statx_t
	if !filepath.IsAbs(path) || unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME|unix.STATX_CTIME, &s) != nil {
		return created, changed
	}
	if s.Mask&unix.STATX_BTIME != 0 && s.Btime.Sec > 0 {
		created = time.Unix(s.Btime.Sec, 0)
	}
	return created, time.Unix(s.Ctime.Sec, 0)
}
