package server

import (
	"context"
	"net/http"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// Workloads serves the progress of rollouts and the deletion of their pods.
type Workloads interface {
	// Rollouts returns the progress of all rollouts. With sync, it first waits until pending manifest changes have been
	// read.
	Rollouts(ctx context.Context, sync bool) (agentapi.RolloutList, error)
	// DeletePod deletes a pod that a workload owns. It returns a not-found error for any other pod.
	DeletePod(ctx context.Context, key types.NamespacedName, dryRun bool) error
	// RestartSidecarSet starts a rollout that restarts the sidecars of a set.
	RestartSidecarSet(ctx context.Context, name string) (token string, err error)
}

func workloadRoutes(mux *http.ServeMux, w Workloads) {
	mux.HandleFunc("GET /rollouts", jsonHandler(func(r *http.Request) (agentapi.RolloutList, error) {
		return w.Rollouts(r.Context(), r.URL.Query().Get("sync") == "true")
	}))
	mux.HandleFunc("POST /sidecarsets/{name}/restart", jsonHandler(func(r *http.Request) (agentapi.RestartAccepted, error) {
		token, err := w.RestartSidecarSet(r.Context(), r.PathValue("name"))
		return agentapi.RestartAccepted{Token: token}, err
	}))
	mux.HandleFunc("POST /delete/pod/{namespace}/{name}", jsonHandler(func(r *http.Request) (emptyResponse, error) {
		key := types.NamespacedName{Namespace: r.PathValue("namespace"), Name: r.PathValue("name")}
		return emptyResponse{}, w.DeletePod(r.Context(), key, r.URL.Query().Has("dryRun"))
	}))
}
