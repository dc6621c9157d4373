package server

import (
	"context"
	"net/http"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// debugContainerBytesMax limits the JSON of a debug container, which is stored with its pod.
const debugContainerBytesMax = 64 << 10

// Inspection serves the commands that inspect running pods.
type Inspection interface {
	// Usage measures the CPU and memory usage of the node and its pods.
	Usage(ctx context.Context, o agentapi.UsageOptions) (*statsapi.Summary, error)
	// Service returns a Service of the local sources, with its defaults.
	Service(ctx context.Context, key types.NamespacedName) (*corev1.Service, error)
	// HeldSecrets returns the version in force of each Secret whose new values the agent has rejected.
	HeldSecrets() []*corev1.Secret
	// PolicySupport tests whether the node can enforce NetworkPolicies.
	PolicySupport(ctx context.Context) agentapi.PolicySupport
	// AddDebugContainer adds an ephemeral container to a local pod.
	AddDebugContainer(ctx context.Context, uid types.UID, c corev1.EphemeralContainer) error
}

func inspectionRoutes(mux *http.ServeMux, a Inspection) {
	mux.HandleFunc("GET /usage", jsonHandler(func(r *http.Request) (*statsapi.Summary, error) {
		query := r.URL.Query()
		return a.Usage(r.Context(), agentapi.UsageOptions{Rates: query.Get("rates") != "false", Disk: query.Get("disk") == "true"})
	}))
	mux.HandleFunc("GET /services/{namespace}/{name}", jsonHandler(func(r *http.Request) (*corev1.Service, error) {
		return a.Service(r.Context(), types.NamespacedName{Namespace: r.PathValue("namespace"), Name: r.PathValue("name")})
	}))
	mux.HandleFunc("GET /heldSecrets", func(w http.ResponseWriter, _ *http.Request) { WriteJSON(w, a.HeldSecrets()) })
	mux.HandleFunc("GET /policySupport", func(w http.ResponseWriter, r *http.Request) { WriteJSON(w, a.PolicySupport(r.Context())) })
	mux.HandleFunc("POST /debugContainers/{uid}", jsonHandler(func(r *http.Request) (emptyResponse, error) {
		var c corev1.EphemeralContainer
		if err := readJSON(r, debugContainerBytesMax, &c); err != nil {
			return emptyResponse{}, agentapi.NewStatusError(http.StatusBadRequest, "cannot read the container: %v", err)
		}
		return emptyResponse{}, a.AddDebugContainer(r.Context(), types.UID(r.PathValue("uid")), c)
	}))
}
