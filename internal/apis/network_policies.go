package apis

import (
	"encoding/json"

	networkingv1 "k8s.io/api/networking/v1"
	networkingapi "k8s.io/kubernetes/pkg/apis/networking/v1"
	kjson "sigs.k8s.io/json"
)

// DefaultNetworkPolicySpec returns the spec of a NetworkPolicy with the defaults of the API server, on which policy controllers rely.
// spec may be nil. A spec that cannot be decoded is returned as it is.
func DefaultNetworkPolicySpec(spec json.RawMessage) json.RawMessage {
	var policy networkingv1.NetworkPolicy
	if spec != nil && kjson.UnmarshalCaseSensitivePreserveInts(spec, &policy.Spec) != nil {
		return spec
	}
	networkingapi.SetObjectDefaults_NetworkPolicy(&policy)
	defaulted, _ := json.Marshal(&policy.Spec) // API types always encode
	return defaulted
}
