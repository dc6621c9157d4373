package introspection

import (
	"context"
	"net/http"
	"net/url"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	clientcmdv1 "k8s.io/client-go/tools/clientcmd/api/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/server"
)

// unavailableAPI implements the methods of StubAgent that always return the same error.
type unavailableAPI struct{ cause error }

// Logs implements server.Agent.
func (r unavailableAPI) Logs(agentapi.LogRequest) (agentapi.LogStream, error) {
	return nil, r.unavailable()
}

// EnableKubeAPI implements server.Agent.
func (r unavailableAPI) EnableKubeAPI(string, bool) (*clientcmdv1.Config, error) {
	return nil, r.unavailable()
}

// DisableKubeAPI implements server.Agent.
func (r unavailableAPI) DisableKubeAPI() error { return r.unavailable() }

// Stream implements server.Agent.
func (r unavailableAPI) Stream(context.Context, agentapi.StreamRequest) (*url.URL, error) {
	return nil, r.unavailable()
}

func (r unavailableAPI) unavailable() error {
	return agentapi.NewStatusError(http.StatusServiceUnavailable, "the agent is not managing pods: %v", r.cause)
}

// StopPod implements server.Agent.
func (r unavailableAPI) StopPod(context.Context, string, string, *int64) error {
	return r.unavailable()
}

// StartPod implements server.Agent.
func (r unavailableAPI) StartPod(context.Context, string, string) error { return r.unavailable() }

// Drain implements server.Agent.
func (r unavailableAPI) Drain(context.Context) error { return r.unavailable() }

// Undrain implements server.Agent.
func (r unavailableAPI) Undrain(context.Context) error { return r.unavailable() }

// Drained implements server.Agent.
func (r unavailableAPI) Drained(context.Context) (agentapi.DrainState, error) {
	return agentapi.DrainState{}, r.unavailable()
}

// RestartWorkload implements server.Agent.
func (r unavailableAPI) RestartWorkload(context.Context, string, string, string) (token string, err error) {
	return "", r.unavailable()
}

// Restart implements server.Agent.
func (r unavailableAPI) Restart(context.Context, string, string, []string) (token string, err error) {
	return "", r.unavailable()
}

// Rollouts implements server.Workloads.
func (r unavailableAPI) Rollouts(context.Context, bool) (agentapi.RolloutList, error) {
	return agentapi.RolloutList{}, r.unavailable()
}

// RestartSidecarSet implements server.Workloads.
func (r unavailableAPI) RestartSidecarSet(context.Context, string) (string, error) {
	return "", r.unavailable()
}

// DeletePod implements server.Workloads.
func (r unavailableAPI) DeletePod(context.Context, types.NamespacedName, bool) error {
	return r.unavailable()
}

// RestartState implements server.Agent.
func (r unavailableAPI) RestartState(types.NamespacedName) (agentapi.RestartState, error) {
	return agentapi.RestartState{}, r.unavailable()
}

// ShortenGrace implements server.Workloads.
func (r unavailableAPI) ShortenGrace(context.Context, agentapi.ShortenGraceRequest) (agentapi.ShortenedGrace, error) {
	return agentapi.ShortenedGrace{}, r.unavailable()
}

// DeleteJob implements server.Workloads.
func (r unavailableAPI) DeleteJob(context.Context, types.NamespacedName, bool) error {
	return r.unavailable()
}

// RunCronJob implements server.Workloads.
func (r unavailableAPI) RunCronJob(context.Context, types.NamespacedName, string) (agentapi.CreatedJob, error) {
	return agentapi.CreatedJob{}, r.unavailable()
}

// Claims implements server.Storage.
func (r unavailableAPI) Claims(context.Context, bool) (agentapi.ClaimList, error) {
	return agentapi.ClaimList{}, r.unavailable()
}

// RevisionImages implements server.Storage.
func (r unavailableAPI) RevisionImages(context.Context) (agentapi.RevisionImages, error) {
	return agentapi.RevisionImages{}, r.unavailable()
}

// DeleteClaim implements server.Storage.
func (r unavailableAPI) DeleteClaim(context.Context, types.NamespacedName) error {
	return r.unavailable()
}

// ForgetWorkload implements server.Storage.
func (r unavailableAPI) ForgetWorkload(context.Context, apps.Key) (agentapi.ForgottenWorkload, error) {
	return agentapi.ForgottenWorkload{}, r.unavailable()
}

// Inspection implements server.Agent.
func (r unavailableAPI) Inspection() server.Inspection { return r }

// Usage implements server.Inspection.
func (r unavailableAPI) Usage(context.Context) (*statsapi.Summary, error) {
	return nil, r.unavailable()
}

// Service implements server.Inspection.
func (r unavailableAPI) Service(context.Context, types.NamespacedName) (*corev1.Service, error) {
	return nil, r.unavailable()
}

// AddDebugContainer implements server.Inspection.
func (r unavailableAPI) AddDebugContainer(context.Context, types.UID, corev1.EphemeralContainer) error {
	return r.unavailable()
}
