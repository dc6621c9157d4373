package apis

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// BalancerAddressAdvice is the way forward for a Service that fails CheckBalancerAddress.
const BalancerAddressAdvice = "to publish on one address, use hostPort with hostIP; to publish on all addresses, remove the field"

// The fields with which a LoadBalancer chooses its address.
const (
	FieldLoadBalancerIP    = "spec.loadBalancerIP"
	FieldLoadBalancerClass = "spec.loadBalancerClass"
)

// CheckBalancerAddress returns an error for each field with which a LoadBalancer chooses its address. Its owner may count on that to
// keep the Service private. The check is not part of ValidateObject, because earlier nodelet versions accepted the fields. The errors
// have no line.
func CheckBalancerAddress(object runtime.Object) (errs []Error) {
	s, ok := object.(*corev1.Service)
	if !ok || s.Spec.Type != corev1.ServiceTypeLoadBalancer {
		return nil
	}
	const detail = "not supported, because a LoadBalancer answers on every address of the machine; " + BalancerAddressAdvice
	if s.Spec.LoadBalancerIP != "" {
		errs = append(errs, Error{Field: FieldLoadBalancerIP, Reason: "Unsupported", Detail: detail})
	}
	if s.Spec.LoadBalancerClass != nil {
		errs = append(errs, Error{Field: FieldLoadBalancerClass, Reason: "Unsupported", Detail: detail})
	}
	return errs
}
