package agent

import (
	"net/http"

	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/server/kubeletapi"
)

var _ server.UsageReporter = &Agent{}

// ServeUsage implements server.UsageReporter.
func (a *Agent) ServeUsage(w http.ResponseWriter, r *http.Request) {
	provider, err := a.statsProvider()
	if err != nil {
		http.Error(w, "cannot measure usage: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	kubeletapi.UsageHandler(kubeletapi.Options{Config: a.Current, NodeInfo: a.NodeInfo, Agent: a.api, Stats: provider}).ServeHTTP(w, r)
}
