package server

import (
	"context"
	"net/http"

	"k8s.io/apimachinery/pkg/types"
)

// Workloads serves the progress of rollouts and the deletion of their pods.
type Workloads interface {
	// Rollouts returns the progress of all objects. With sync, it covers every earlier change of the manifest directory.
	Rollouts(ctx context.Context, sync bool) (RolloutList, error)
	// DeletePod deletes a pod of a workload. Any other name is not found.
	DeletePod(ctx context.Context, key types.NamespacedName, dryRun bool) error
}

// The phases of a rollout.
const (
	RolloutProgressing = "Progressing"
	RolloutComplete    = "Complete"
	RolloutHeld        = "Held" // it needs an action of the user, such as unpausing
	RolloutFailed      = "Failed"
)

// RolloutList is the response of GET /rollouts.
type RolloutList struct {
	// Pending is why there are no items yet.
	Pending string `json:"pending,omitempty"`
	// Partial means that a remote source has not delivered its objects.
	Partial     bool      `json:"partial,omitempty"`
	ManifestDir string    `json:"manifestDir,omitempty"`
	Items       []Rollout `json:"items,omitempty"`
}

// Rollout is the progress of a workload, a SidecarSet or a bare Pod, or the rejection of any object.
type Rollout struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	Revision  string `json:"revision,omitempty"`
	Phase     string `json:"phase"`
	Reason    string `json:"reason"`
	Message   string `json:"message,omitempty"`
	// Pod is the pod that failed or that the rollout waits for.
	Pod RolloutPod `json:"pod,omitzero"`
}

// RolloutPod is a pod that blocks a rollout.
type RolloutPod struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Status and Why are the columns of the status command.
	Status string `json:"status"`
	Why    string `json:"why,omitempty"`
	// Container has crashed or is not ready.
	Container string `json:"container,omitempty"`
}

func workloadRoutes(mux *http.ServeMux, w Workloads) {
	mux.HandleFunc("GET /rollouts", answer(func(r *http.Request) (RolloutList, error) {
		return w.Rollouts(r.Context(), r.URL.Query().Get("sync") == "true")
	}))
	mux.HandleFunc("POST /delete/pod/{namespace}/{name}", answer(func(r *http.Request) (done, error) {
		key := types.NamespacedName{Namespace: r.PathValue("namespace"), Name: r.PathValue("name")}
		return done{}, w.DeletePod(r.Context(), key, r.URL.Query().Has("dryRun"))
	}))
}
