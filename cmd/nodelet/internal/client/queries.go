package client

import (
	"context"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// Status returns the state of the node and its workloads.
func (c *Client) Status(ctx context.Context) (agentapi.Status, error) {
	return get[agentapi.Status](ctx, c, "get the status", "/status")
}

// Pods returns all pods, including those that are terminating.
func (c *Client) Pods(ctx context.Context) ([]corev1.Pod, error) {
	list, err := get[corev1.PodList](ctx, c, "list the pods", "/pods")
	return list.Items, err
}

// Rollouts returns the progress of all rollouts. With sync, it reflects every manifest that was written before the call.
func (c *Client) Rollouts(ctx context.Context, sync bool) (agentapi.RolloutList, error) {
	return get[agentapi.RolloutList](ctx, c, "get the rollouts", "/rollouts?sync="+strconv.FormatBool(sync))
}

// RolloutsByRef indexes rollouts by their objects.
func RolloutsByRef(all []agentapi.Rollout) map[manifests.Ref]agentapi.Rollout {
	states := map[manifests.Ref]agentapi.Rollout{}
	for _, s := range all {
		states[manifests.NewRef(s.Kind, s.Namespace, s.Name)] = s
	}
	return states
}

// Releases returns the last releases of each application.
func (c *Client) Releases(ctx context.Context) (agentapi.HistoryList, error) {
	return get[agentapi.HistoryList](ctx, c, "get the releases", "/releases")
}

// SidecarSets returns the active SidecarSets.
func (c *Client) SidecarSets(ctx context.Context) ([]agentapi.SidecarSetState, error) {
	return get[[]agentapi.SidecarSetState](ctx, c, "list the SidecarSets", "/sidecarsets")
}

// Services returns all Services with their endpoints.
func (c *Client) Services(ctx context.Context) (agentapi.ServiceList, error) {
	return get[agentapi.ServiceList](ctx, c, "list the Services", "/services")
}

// Service returns the manifest of a Service, with its defaults.
func (c *Client) Service(ctx context.Context, key types.NamespacedName) (*corev1.Service, error) {
	return get[*corev1.Service](ctx, c, "get Service "+key.String(), "/services/"+pathOf(key))
}

// HeldSecrets returns the version in force of each Secret whose new values the agent has rejected.
func (c *Client) HeldSecrets(ctx context.Context) ([]*corev1.Secret, error) {
	return get[[]*corev1.Secret](ctx, c, "get the Secrets of rejected files", "/heldSecrets")
}

// PolicySupport asks whether the node can enforce NetworkPolicies.
func (c *Client) PolicySupport(ctx context.Context) (agentapi.PolicySupport, error) {
	return get[agentapi.PolicySupport](ctx, c, "test the support for NetworkPolicies", "/policySupport")
}

// Claims returns all PersistentVolumeClaims. measure adds their disk usage, which can take long.
func (c *Client) Claims(ctx context.Context, measure bool) (agentapi.ClaimList, error) {
	return get[agentapi.ClaimList](ctx, c, "list the claims", "/claims?size="+strconv.FormatBool(measure))
}

// RevisionImages returns the images that stored revisions need.
func (c *Client) RevisionImages(ctx context.Context) (agentapi.RevisionImages, error) {
	return get[agentapi.RevisionImages](ctx, c, "list the images of revisions", "/revisions/images")
}

// Usage measures the CPU and memory usage of the node and its pods.
func (c *Client) Usage(ctx context.Context, o agentapi.UsageOptions) (statsapi.Summary, error) {
	return get[statsapi.Summary](ctx, c, "get the usage", "/usage?rates="+strconv.FormatBool(o.Rates)+"&disk="+strconv.FormatBool(o.Disk))
}

// DrainState returns the progress of a drain.
func (c *Client) DrainState(ctx context.Context) (agentapi.DrainState, error) {
	return get[agentapi.DrainState](ctx, c, "get the state of the drain", "/drain")
}

// RestartState returns the progress of a pod's latest restart request.
func (c *Client) RestartState(ctx context.Context, key types.NamespacedName) (agentapi.RestartState, error) {
	return get[agentapi.RestartState](ctx, c, "follow the restart of pod "+key.String(), "/restarts/"+pathOf(key))
}
