package applycheck

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// warnTakenPorts warns if a Service newly asks for a node port or a LoadBalancer port that another Service has. The agent is
// contacted only if the inputs name such a port.
func warnTakenPorts(ctx context.Context, agent *client.Client, c *config.Configuration, plan *manifests.Plan) {
	inputs := defaultedServices(plan.Inputs)
	namesPort := func(s *corev1.Service) bool { return len(services.RequestedPorts(s)) > 0 }
	if c.Services.Off() || !slices.ContainsFunc(inputs, namesPort) {
		return
	}
	installed := defaultedServices(plan.Installed)
	stored, fromURL := allocatedPorts(ctx, agent, installed)
	before := slices.Concat(installed, fromURL)
	fromURL = slices.DeleteFunc(fromURL, func(s *corev1.Service) bool { return hasService(inputs, pod.KeyOf(s)) })
	after := slices.Concat(defaultedServices(plan.Kept), fromURL, inputs)
	clusterIPs, _ := netip.ParsePrefix(c.Services.ClusterIPRange) // it was validated
	for _, p := range services.NewlyTakenPorts(before, after, stored, services.Ranges{ClusterIPs: clusterIPs}) {
		plan.Warnings = append(plan.Warnings, fmt.Sprintf("Service %s would not get its port: %s; %s", p.Service, p.Cause, p.Remedy))
	}
}

// allocatedPorts returns the ports of the machine that the agent has given to Services, and those Services that come from a URL
// instead of an installed file. Without an agent, the manifests alone decide.
func allocatedPorts(
	ctx context.Context, agent *client.Client, installed []*corev1.Service,
) (stored map[types.NamespacedName]services.Allocation, fromURL []*corev1.Service) {
	ctx, cancel := context.WithTimeout(ctx, client.QueryTimeout)
	defer cancel()
	list, _ := agent.Services(ctx)
	stored = map[types.NamespacedName]services.Allocation{}
	for _, state := range list.Items {
		if len(state.NodePorts)+len(state.BalancerPorts) == 0 {
			continue
		}
		key := types.NamespacedName{Namespace: state.Namespace, Name: state.Name}
		stored[key] = services.Allocation{NodePorts: state.NodePorts, BalancerPorts: state.BalancerPorts}
		if hasService(installed, key) {
			continue
		}
		// The agent may still list a Service whose file has just been deleted.
		if s, err := agent.Service(ctx, key); err == nil && s.Annotations[pod.SourceAnnotation] != objects.FileSource {
			fromURL = append(fromURL, s)
		}
	}
	return stored, fromURL
}

func defaultedServices(all []objects.Object) (out []*corev1.Service) {
	for _, s := range objects.OfType[*corev1.Service](all) {
		defaulted, _ := apis.DefaultObject(s).(*corev1.Service)
		out = append(out, defaulted)
	}
	return out
}

func hasService(list []*corev1.Service, key types.NamespacedName) bool {
	return slices.ContainsFunc(list, func(s *corev1.Service) bool { return pod.KeyOf(s) == key })
}
