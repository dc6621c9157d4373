package apis

import (
	"encoding/json"

	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/kubernetes/pkg/apis/networking"
	networkingapi "k8s.io/kubernetes/pkg/apis/networking/v1"
	networkingvalidation "k8s.io/kubernetes/pkg/apis/networking/validation"
	kjson "sigs.k8s.io/json"
)

// defaultNetworkPolicySpec returns the spec of a NetworkPolicy with the defaults of the API server, or the first error for which that
// server would reject it. spec may be nil.
func defaultNetworkPolicySpec(spec json.RawMessage) (json.RawMessage, error) {
	var policy networkingv1.NetworkPolicy
	if spec != nil {
		if unknownFields, err := kjson.UnmarshalStrict(spec, &policy.Spec); err != nil {
			return nil, err
		} else if len(unknownFields) > 0 {
			return nil, unknownFields[0]
		}
	}
	networkingapi.SetObjectDefaults_NetworkPolicy(&policy)
	validate := func(p *networking.NetworkPolicy) field.ErrorList {
		var options networkingvalidation.NetworkPolicyValidationOptions
		return networkingvalidation.ValidateNetworkPolicySpec(&p.Spec, options, field.NewPath("spec"))
	}
	if errs := validateAs(&policy, networkingapi.Convert_v1_NetworkPolicy_To_networking_NetworkPolicy, validate); len(errs) > 0 {
		return nil, errs[0]
	}
	return json.Marshal(&policy.Spec)
}
