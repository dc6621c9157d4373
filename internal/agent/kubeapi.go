package agent

import (
	"net/http"

	clientcmdv1 "k8s.io/client-go/tools/clientcmd/api/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// EnableKubeAPI implements server.Credentials.
func (a api) EnableKubeAPI(address string, view bool) (*clientcmdv1.Config, error) {
	if a.gate == nil {
		return nil, inCluster()
	}
	return a.gate.Enable(address, view)
}

// DisableKubeAPI implements server.Credentials.
func (a api) DisableKubeAPI() error {
	if a.gate == nil {
		return inCluster()
	}
	return a.gate.Disable()
}

func inCluster() error {
	return agentapi.Refuse(http.StatusConflict, "this node belongs to a cluster and serves no Kubernetes API; use the cluster's kubeconfig")
}
