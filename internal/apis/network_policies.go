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

// checkNetworkPolicySpec returns the first error for which the API server would reject a spec, which may be nil.
func checkNetworkPolicySpec(spec json.RawMessage) error {
	var policy networkingv1.NetworkPolicy
	if spec != nil {
		if unknownFields, err := kjson.UnmarshalStrict(spec, &policy.Spec); err != nil {
			return err
		} else if len(unknownFields) > 0 {
			return unknownFields[0]
		}
	}
	networkingapi.SetObjectDefaults_NetworkPolicy(&policy)
	validate := func(p *networking.NetworkPolicy) field.ErrorList {
		var options networkingvalidation.NetworkPolicyValidationOptions
		return networkingvalidation.ValidateNetworkPolicySpec(&p.Spec, options, field.NewPath("spec"))
	}
	if errs := validateAs(&policy, networkingapi.Convert_v1_NetworkPolicy_To_networking_NetworkPolicy, validate); len(errs) > 0 {
		return errs[0]
	}
	return nil
}
