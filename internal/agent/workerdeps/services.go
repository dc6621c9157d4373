package workerdeps

import (
	"errors"
	"net/netip"
	"os"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/runtime/convert"
)

// newServices returns what makes Services work for the pods of this node.
func (r *Runtime) newServices() *proxy.Proxy {
	o := proxy.Options{
		ClusterDomain: r.Started.ClusterDomain, Networks: proxy.Networks(), Pods: r.Pods, Store: r.Store, Events: r.Events,
		UpdateHosts: func(p *corev1.Pod, ips []string, names string) error {
			text, err := r.hostsText(p, ips, names)
			if err != nil {
				return err
			}
			return r.Volumes.UpdateHosts(p.UID, text)
		},
	}
	if r.Started.Services.Off() {
		o.Off = "Services are off: services.enabled is false in the configuration"
	}
	o.ClusterIPs, _ = netip.ParsePrefix(r.Started.Services.ClusterIPRange) // it was validated
	if r.Dial == nil {
		// Two agents on one machine have a table each, as they have control groups.
		o.Rules = proxy.NewTable(strings.TrimPrefix(cgroups.DefaultRoot(r.Started.RootDirectory, config.Default().RootDirectory), "/"))
	}
	return proxy.New(o)
}

// serviceEnv returns the variables by which the containers of a pod find Services.
func (r *Runtime) serviceEnv(p *corev1.Pod) []corev1.EnvVar {
	if pod.FromCluster(p) {
		return services.ClusterEnv(r.Objects.Services(), p)
	}
	return r.Services.Env(p)
}

// hostsText returns what nodelet writes into the hosts file of a pod.
func (r *Runtime) hostsText(p *corev1.Pod, ips []string, services string) (string, error) {
	var node []byte
	if p.Spec.HostNetwork {
		var err error
		if node, err = readlimit.File("/etc/hosts", readlimit.System); err != nil && !errors.Is(err, os.ErrNotExist) {
			return "", pod.Errorf(pod.ClassUnknown, convert.ReasonContainerConfig, "cannot read the hosts file of the node: %w", err)
		}
	}
	text := convert.HostsFile(p, ips, string(node), r.Started.ClusterDomain)
	if services != "" {
		text += "\n# Services.\n" + services
	}
	return text, nil
}

// beginAction tells of an action that begins, and returns what tells of its end. Before a container is
// stopped the traffic of Services is led to other pods.
func (r *Runtime) beginAction(p *corev1.Pod, a plan.Action) (done func()) {
	ended := r.Activity.BeginCall(p, a)
	if a.Op != plan.OpPreStop && a.Op != plan.OpStopContainer {
		return ended
	}
	// A sidecar may take long to stop while the servers of the pod go on.
	server := slices.ContainsFunc(p.Spec.Containers, func(c corev1.Container) bool { return c.Name == a.Container && !pod.Injected(&c) })
	stopped := r.Services.Stopping(p.UID, server && a.Op == plan.OpStopContainer)
	return func() { stopped(); ended() }
}
