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
func (a unavailableAPI) Logs(agentapi.LogRequest) (agentapi.LogStream, error) {
	return nil, a.unavailable()
}

// LogHistory implements server.Agent.
func (a unavailableAPI) LogHistory(agentapi.LogHistoryRequest) (agentapi.LogStream, error) {
	return nil, a.unavailable()
}

// EnableKubeAPI implements server.Agent.
func (a unavailableAPI) EnableKubeAPI(string, bool) (*clientcmdv1.Config, error) {
	return nil, a.unavailable()
}

// DisableKubeAPI implements server.Agent.
func (a unavailableAPI) DisableKubeAPI() error { return a.unavailable() }

// Stream implements server.Agent.
func (a unavailableAPI) Stream(context.Context, agentapi.StreamRequest) (*url.URL, error) {
	return nil, a.unavailable()
}

func (a unavailableAPI) unavailable() error {
	return agentapi.NewStatusError(http.StatusServiceUnavailable, "the agent is not managing pods: %v", a.cause)
}

// StopPod implements server.Agent.
func (a unavailableAPI) StopPod(context.Context, string, string, *int64) error {
	return a.unavailable()
}

// StartPod implements server.Agent.
func (a unavailableAPI) StartPod(context.Context, string, string) error { return a.unavailable() }

// Drain implements server.Agent.
func (a unavailableAPI) Drain(context.Context) error { return a.unavailable() }

// Undrain implements server.Agent.
func (a unavailableAPI) Undrain(context.Context) error { return a.unavailable() }

// Drained implements server.Agent.
func (a unavailableAPI) Drained(context.Context) (agentapi.DrainState, error) {
	return agentapi.DrainState{}, a.unavailable()
}

// RestartWorkload implements server.Agent.
func (a unavailableAPI) RestartWorkload(context.Context, string, string, string) (token string, err error) {
	return "", a.unavailable()
}

// Restart implements server.Agent.
func (a unavailableAPI) Restart(context.Context, string, string, []string) (token string, err error) {
	return "", a.unavailable()
}

// Rollouts implements server.Workloads.
func (a unavailableAPI) Rollouts(context.Context, bool) (agentapi.RolloutList, error) {
	return agentapi.RolloutList{}, a.unavailable()
}

// Releases implements server.Workloads.
func (a unavailableAPI) Releases(context.Context) (agentapi.HistoryList, error) {
	return agentapi.HistoryList{}, a.unavailable()
}

// RestartSidecarSet implements server.Workloads.
func (a unavailableAPI) RestartSidecarSet(context.Context, string) (string, error) {
	return "", a.unavailable()
}

// DeletePod implements server.Workloads.
func (a unavailableAPI) DeletePod(context.Context, types.NamespacedName, bool) error {
	return a.unavailable()
}

// RestartState implements server.Agent.
func (a unavailableAPI) RestartState(types.NamespacedName) (agentapi.RestartState, error) {
	return agentapi.RestartState{}, a.unavailable()
}

// ShortenGrace implements server.Workloads.
func (a unavailableAPI) ShortenGrace(context.Context, agentapi.ShortenGraceRequest) (agentapi.ShortenedGrace, error) {
	return agentapi.ShortenedGrace{}, a.unavailable()
}

// DeleteJob implements server.Workloads.
func (a unavailableAPI) DeleteJob(context.Context, types.NamespacedName, bool) error {
	return a.unavailable()
}

// RunCronJob implements server.Workloads.
func (a unavailableAPI) RunCronJob(context.Context, types.NamespacedName, string) (agentapi.CreatedJob, error) {
	return agentapi.CreatedJob{}, a.unavailable()
}

// RunCommand implements server.Workloads.
func (a unavailableAPI) RunCommand(context.Context, apps.Key, agentapi.CommandRequest) (agentapi.CreatedJob, error) {
	return agentapi.CreatedJob{}, a.unavailable()
}

// Claims implements server.Storage.
func (a unavailableAPI) Claims(context.Context, bool) (agentapi.ClaimList, error) {
	return agentapi.ClaimList{}, a.unavailable()
}

// RevisionImages implements server.Storage.
func (a unavailableAPI) RevisionImages(context.Context) (agentapi.RevisionImages, error) {
	return agentapi.RevisionImages{}, a.unavailable()
}

// DeleteClaim implements server.Storage.
func (a unavailableAPI) DeleteClaim(context.Context, types.NamespacedName) error {
	return a.unavailable()
}

// DeleteKept implements server.Storage.
func (a unavailableAPI) DeleteKept(context.Context, agentapi.DeleteKeptRequest) (agentapi.DeletedKept, error) {
	return agentapi.DeletedKept{}, a.unavailable()
}

// ForgetWorkload implements server.Storage.
func (a unavailableAPI) ForgetWorkload(context.Context, apps.Key) (agentapi.ForgottenWorkload, error) {
	return agentapi.ForgottenWorkload{}, a.unavailable()
}

// Inspection implements server.Agent.
func (a unavailableAPI) Inspection() server.Inspection { return a }

// Usage implements server.Inspection.
func (a unavailableAPI) Usage(context.Context, bool) (*statsapi.Summary, error) {
	return nil, a.unavailable()
}

// Service implements server.Inspection.
func (a unavailableAPI) Service(context.Context, types.NamespacedName) (*corev1.Service, error) {
	return nil, a.unavailable()
}

// AddDebugContainer implements server.Inspection.
func (a unavailableAPI) AddDebugContainer(context.Context, types.UID, corev1.EphemeralContainer) error {
	return a.unavailable()
}
