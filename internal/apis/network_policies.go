package apis

import (
	"encoding/json"
	"fmt"

	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/kubernetes/pkg/apis/networking"
	networkingvalidation "k8s.io/kubernetes/pkg/apis/networking/validation"
	kjson "sigs.k8s.io/json"
)

func validateNetworkPolicy(p *networking.NetworkPolicy) field.ErrorList {
	return networkingvalidation.ValidateNetworkPolicy(p, networkingvalidation.ValidationOptionsForNetworking(p, nil))
}

// defaultNetworkPolicySpec returns the spec of a NetworkPolicy with the defaults of the API server, or the first error for which that
// server would reject it. It checks all top-level fields, because a policy whose spec is misspelled or badly indented would otherwise
// isolate its whole namespace. It does not check the metadata, whose errors leave no doubt about what the policy allows.
func defaultNetworkPolicySpec(fields map[string]json.RawMessage) (json.RawMessage, error) {
	values := map[string]any{} // this form has no repeated keys, which charts often render
	for name, raw := range fields {
		var value any
		if err := kjson.UnmarshalCaseSensitivePreserveInts(raw, &value); err != nil {
			return nil, err
		}
		values[name] = value
	}
	delete(values, "status")
	body, err := json.Marshal(values)
	if err != nil {
		return nil, err
	}
	var policy networkingv1.NetworkPolicy
	if unknownFields, err := kjson.UnmarshalStrict(body, &policy); err != nil {
		return nil, err
	} else if len(unknownFields) > 0 {
		return nil, unknownFields[0]
	}
	policy.Name = "any" // validation requires a name
	if errs := validateNetworking(&policy); len(errs) > 0 {
		return nil, errs[0]
	}
	return json.Marshal(&policy.Spec)
}

// WhyInvalidPolicy returns why an object that is meant to be a NetworkPolicy has no DefaultedSpec. It is "" for all other objects.
func (o *StoredOnlyObject) WhyInvalidPolicy() string {
	switch {
	case KindOf(o) == KindNetworkPolicy:
		return o.Unservable
	case intendedNetworkingKind(o.APIVersion, o.Kind) == "NetworkPolicy":
		return fmt.Sprintf("it is invalid: apiVersion and kind must be %s and NetworkPolicy", networkingv1.SchemeGroupVersion)
	}
	return ""
}

// The annotations that nodelet gives to a NetworkPolicy while its release waits for hooks.
const (
	// PreviousSpecAnnotation has the spec that applied to the old pods. It permits connections, but isolates no pod.
	PreviousSpecAnnotation = "nodelet.dev/previous-spec"
	// RemovedPolicyAnnotation marks a policy that the release removes. Only its previous spec applies.
	RemovedPolicyAnnotation = "nodelet.dev/removed"
)

// PreviousSpec returns the defaulted value of a NetworkPolicy's PreviousSpecAnnotation, or nil if it is absent or invalid.
func (o *StoredOnlyObject) PreviousSpec() json.RawMessage {
	text := o.Annotations[PreviousSpecAnnotation]
	if text == "" || KindOf(o) != KindNetworkPolicy {
		return nil
	}
	spec, _ := defaultNetworkPolicySpec(map[string]json.RawMessage{"spec": json.RawMessage(text)})
	return spec
}

// IsRemovedPolicy reports whether an object is a NetworkPolicy of which only the previous spec applies.
func (o *StoredOnlyObject) IsRemovedPolicy() bool {
	return o.Annotations[RemovedPolicyAnnotation] != "" && o.PreviousSpec() != nil
}
