package server

import (
	"net/http"

	clientcmdv1 "k8s.io/client-go/tools/clientcmd/api/v1"
)

// Credentials controls the access to the read-only Kubernetes API.
type Credentials interface {
	// EnableKubeAPI starts the listener and issues a credential. An empty address keeps the current one.
	EnableKubeAPI(address string, view bool) (*clientcmdv1.Config, error)
	// DisableKubeAPI stops the listener and revokes all credentials.
	DisableKubeAPI() error
}

func credentialRoutes(mux *http.ServeMux, c Credentials) {
	mux.HandleFunc("POST /kubeconfig/admin", jsonHandler(func(r *http.Request) (*clientcmdv1.Config, error) {
		return c.EnableKubeAPI(r.URL.Query().Get("address"), false)
	}))
	mux.HandleFunc("POST /kubeconfig/view", jsonHandler(func(r *http.Request) (*clientcmdv1.Config, error) {
		return c.EnableKubeAPI(r.URL.Query().Get("address"), true)
	}))
	mux.HandleFunc("POST /kubeconfig/disable", jsonHandler(func(*http.Request) (emptyResponse, error) {
		return emptyResponse{}, c.DisableKubeAPI()
	}))
}
