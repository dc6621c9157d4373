package applycheck

import (
	"context"
	"fmt"
	"net/netip"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// warnUnservedHostPorts warns of host ports on IPv6 addresses if the pod network has no IPv6. The portmap plugin skips those silently.
// The runtime is contacted only if the inputs have such a port.
func warnUnservedHostPorts(ctx context.Context, c *config.Configuration, plan *manifests.Plan) {
	warnings := ipv6HostPortWarnings(plan.Inputs)
	if len(warnings) == 0 {
		return
	}
	if machine, err := preflight.LocalMachine(""); err == nil && preflight.PodsHaveOnlyIPv4(ctx, machine, c) {
		plan.Warnings = append(plan.Warnings, warnings...)
	}
}

// ipv6HostPortWarnings returns the warnings for a pod network that has only IPv4.
func ipv6HostPortWarnings(inputs []objects.Object) []string {
	var warnings objectWarnings
	for _, o := range inputs {
		p := declaredPod(o, 0)
		if p == nil || p.Spec.HostNetwork {
			continue
		}
		for c := range pod.Containers(&p.Spec) {
			for _, port := range c.Ports {
				if ip, _ := netip.ParseAddr(port.HostIP); port.HostPort > 0 && ip.Unmap().Is6() {
					warnings.add(o, fmt.Sprintf(
						"host port %d on %s answers no IPv6 client, because pods have only IPv4; use an IPv4 hostIP, or hostNetwork: true",
						port.HostPort, ip))
				}
			}
		}
	}
	return warnings.messages()
}
