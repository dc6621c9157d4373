package apiview

import (
	"maps"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/utils/ptr"
)

// endpointsOf converts the EndpointSlices of a Service for clients that read Endpoints.
func endpointsOf(s *corev1.Service, list []*discoveryv1.EndpointSlice) *corev1.Endpoints {
	out := &corev1.Endpoints{Namespace: s.Namespace, Name: s.Name, CreationTimestamp: s.CreationTimestamp}
	// nodelet apply skips Endpoints with this label.
	out.Labels = map[string]string{"endpoints.kubernetes.io/managed-by": "endpoint-controller"}
	maps.Copy(out.Labels, s.Labels)
	for _, slice := range list {
		var subset corev1.EndpointSubset
		for _, port := range slice.Ports {
			subset.Ports = append(subset.Ports,
				corev1.EndpointPort{Name: *port.Name, Port: *port.Port, Protocol: *port.Protocol, AppProtocol: port.AppProtocol})
		}
		for _, e := range slice.Endpoints {
			address := corev1.EndpointAddress{IP: e.Addresses[0], Hostname: ptr.Deref(e.Hostname, ""), NodeName: e.NodeName, TargetRef: e.TargetRef}
			if *e.Conditions.Ready {
				subset.Addresses = append(subset.Addresses, address)
			} else if !*e.Conditions.Terminating {
				subset.NotReadyAddresses = append(subset.NotReadyAddresses, address)
			}
		}
		if len(subset.Addresses)+len(subset.NotReadyAddresses) > 0 {
			out.Subsets = append(out.Subsets, subset)
		}
	}
	return out
}
