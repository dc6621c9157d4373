package agent

import (
	"context"
	"net/http"

	clientcmdv1 "k8s.io/client-go/tools/clientcmd/api/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/server/kubeapi/access"
)

// openKubeAPI serves the read-only Kubernetes API whenever it is enabled. A cluster has an API server of its own.
func (a *Agent) openKubeAPI() {
	if a.cfg.Joins() {
		return
	}
	a.gate = access.Open(a.outer.ctx, access.Options{
		Store: a.store, NodeName: a.components.Facts.Name, HostIPs: a.components.Network.NodeIPs, NewHandler: a.newKubeAPI,
		Report: a.recordListening("KubeAPI", "The Kubernetes API is served"),
	})
	a.outer.run("kubeapi", func(ctx context.Context) error {
		<-ctx.Done()
		a.gate.Close()
		return nil
	})
}

// EnableKubeAPI implements server.Credentials.
func (a *Agent) EnableKubeAPI(address string, view bool) (*clientcmdv1.Config, error) {
	if a.gate == nil {
		return nil, inCluster()
	}
	return a.gate.Enable(address, view)
}

// DisableKubeAPI implements server.Credentials.
func (a *Agent) DisableKubeAPI() error {
	if a.gate == nil {
		return inCluster()
	}
	return a.gate.Disable()
}

func inCluster() error {
	return agentapi.Refuse(http.StatusConflict, "this node belongs to a cluster and serves no Kubernetes API; use the cluster's kubeconfig")
}
