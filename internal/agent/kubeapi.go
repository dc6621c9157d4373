package agent

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	clientcmdv1 "k8s.io/client-go/tools/clientcmd/api/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/server/kubeapi/access"
)

// openKubeAPI serves the read-only Kubernetes API whenever it is enabled. A cluster has an API server of its own.
func (a *Agent) openKubeAPI() {
	if a.cfg.JoinsCluster() {
		return
	}
	a.kubeAPIServer = access.Open(a.backends.ctx, access.Options{
		Store: a.store, NodeName: a.components.NodeInfo.Name, HostIPs: a.components.Network.NodeIPs, NewHandler: a.newKubeAPI,
		Report: a.listenerEventRecorder("KubeAPI", "The Kubernetes API is served"),
	})
	a.backends.run("kubeapi", func(ctx context.Context) error {
		<-ctx.Done()
		a.kubeAPIServer.Close()
		return nil
	})
	if podAPI := a.components.PodAPI; podAPI != nil {
		podAPI.TrackAccounts()
		a.backends.run("service accounts", func(ctx context.Context) error {
			podAPI.MaintainAccounts(ctx, a.components.Volumes)
			return nil
		})
		a.backends.run("pod API", func(ctx context.Context) error {
			// The node's IPs can change, so the server listens on all interfaces and filters by client address.
			podAPI.Serve(ctx, fmt.Sprintf("0.0.0.0:%d", a.services.APIPort), a.podAPIHosts, a.newKubeAPI(ctx),
				a.listenerEventRecorder("PodAPI", "The Kubernetes API is served to pods"))
			return nil
		})
	}
}

// podAPIHosts returns the names and addresses under which pods expect an API server or a kubelet.
func (a *Agent) podAPIHosts() []string {
	return append([]string{
		"kubernetes", "kubernetes.default", "kubernetes.default.svc", strings.TrimRight("kubernetes.default.svc."+a.cfg.ClusterDomain, "."),
		a.services.APIService().Spec.ClusterIP, a.services.APIAddress().String(), a.NodeInfo.Name, "localhost", "127.0.0.1",
	}, a.components.Network.NodeIPs()...)
}

// Status adds the listeners of the Kubernetes API to the agent's status.
func (a *Agent) Status(ctx context.Context) agentapi.Status {
	out := a.api.Status(ctx)
	if a.kubeAPIServer != nil {
		out.KubeAPI = agentapi.ListenerState{Address: a.kubeAPIServer.Address(), Problem: a.kubeAPIServer.Problem()}
	}
	if podAPI := a.components.PodAPI; podAPI != nil {
		service := a.services.APIService().Spec
		out.PodAPI = agentapi.ListenerState{
			Address: fmt.Sprintf("%s:%d", a.services.APIAddress(), a.services.APIPort),
			Service: fmt.Sprintf("%s:%d", service.ClusterIP, service.Ports[0].Port), Problem: podAPI.Problem(),
		}
		for _, r := range a.components.Pods.Started() {
			if why := a.tokenProblem(r); why != "" {
				out.Warnings = append(out.Warnings, fmt.Sprintf("pod %s cannot read the Kubernetes API, because %s", pod.KeyOf(r.Pod), why))
			}
		}
	}
	return out
}

// tokenProblem returns why the token of a running pod is refused and what to do about it, or "".
func (a *Agent) tokenProblem(r *podsync.Report) string {
	p, podAPI := r.Pod, a.components.PodAPI
	switch token := a.components.Volumes.ServiceAccountToken(p.UID); {
	case len(token) == 0 || !r.Observed.Live():
	case !podAPI.Signed(p, token):
		return fmt.Sprintf("the keys of its token were lost; run: nodelet restart %s -n %s", p.Name, p.Namespace)
	case podAPI.AccountDeleted(p) && r.Record.Stop == nil:
		return fmt.Sprintf("its ServiceAccount %s was deleted; apply it again to restore access", rbac.AccountOf(p.Namespace, &p.Spec).Name)
	}
	return ""
}

// EnableKubeAPI implements server.Credentials.
func (a *Agent) EnableKubeAPI(address string, view bool) (*clientcmdv1.Config, error) {
	if a.kubeAPIServer == nil {
		return nil, clusterNodeError()
	}
	defer a.clearKubeAPIError()
	return a.kubeAPIServer.Enable(address, view)
}

// DisableKubeAPI implements server.Credentials.
func (a *Agent) DisableKubeAPI() error {
	if a.kubeAPIServer == nil {
		return clusterNodeError()
	}
	defer a.clearKubeAPIError()
	return a.kubeAPIServer.Disable()
}

// clearKubeAPIError ends the problem of a listener that was replaced or closed, and so will never report its recovery.
func (a *Agent) clearKubeAPIError() {
	if a.kubeAPIServer.Problem() == "" {
		a.monitor.host.setListenError("KubeAPI", nil)
	}
}

func clusterNodeError() error {
	return agentapi.NewStatusError(http.StatusConflict,
		"this node belongs to a cluster and serves no Kubernetes API; use the cluster's kubeconfig")
}
