package apis

import (
	"encoding/json"
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation"
)

// Resource describes a stored-only kind for discovery.
type Resource struct {
	schema.GroupKind
	Plural               string
	Versions, ShortNames []string
	ClusterScoped        bool
}

// BuiltinResources returns the stored-only kinds that every cluster has. Helm fails on a kind that discovery lacks, so they are
// served even without objects. Callers must not modify them.
func BuiltinResources() []Resource { return slices.Clip(builtinResources) }

//nolint:gochecknoglobals // read-only, and consulted several times for each object
var builtinResources = listBuiltinResources()

func listBuiltinResources() (out []Resource) {
	for _, g := range []struct{ group, versions, namespaced, clusterScoped string }{ // kinds are KIND[,SHORT...]
		{"", "v1", "ServiceAccount,sa LimitRange,limits ResourceQuota,quota PodTemplate", ""},
		{rbacv1.GroupName, "v1", "Role RoleBinding", "ClusterRole ClusterRoleBinding"},
		{"networking.k8s.io", "v1", "Ingress,ing NetworkPolicy,netpol", "IngressClass"},
		{"policy", "v1", "PodDisruptionBudget,pdb", ""},
		{"autoscaling", "v2 v1", "HorizontalPodAutoscaler,hpa", ""},
		{"apiextensions.k8s.io", "v1", "", "CustomResourceDefinition,crd,crds"},
		{"apiregistration.k8s.io", "v1", "", "APIService"},
		{"admissionregistration.k8s.io", "v1", "", "MutatingWebhookConfiguration ValidatingWebhookConfiguration " +
			"MutatingAdmissionPolicy MutatingAdmissionPolicyBinding ValidatingAdmissionPolicy ValidatingAdmissionPolicyBinding"},
		{"storage.k8s.io", "v1", "", "StorageClass,sc CSIDriver VolumeAttachment VolumeAttributesClass,vac"},
		{"coordination.k8s.io", "v1", "Lease", ""},
		{"certificates.k8s.io", "v1", "", "CertificateSigningRequest,csr"},
		{"node.k8s.io", "v1", "", "RuntimeClass"},
		{"flowcontrol.apiserver.k8s.io", "v1", "", "FlowSchema PriorityLevelConfiguration"},
	} {
		for scope, kinds := range []string{g.namespaced, g.clusterScoped} {
			for entry := range strings.FieldsSeq(kinds) {
				names := strings.Split(entry, ",")
				r := GuessResource(schema.GroupVersionKind{Group: g.group, Kind: names[0]})
				r.Versions, r.ShortNames, r.ClusterScoped = strings.Fields(g.versions), names[1:], scope == 1
				out = append(out, r)
			}
		}
	}
	return out
}

// BuiltinResource returns one of BuiltinResources.
func BuiltinResource(kind schema.GroupKind) (Resource, bool) {
	for _, r := range BuiltinResources() {
		if r.GroupKind == kind {
			return r, true
		}
	}
	return Resource{}, false
}

// GuessResource describes a kind that has no definition.
func GuessResource(kind schema.GroupVersionKind) Resource {
	plural, _ := meta.UnsafeGuessKindToResource(kind)
	return Resource{GroupKind: kind.GroupKind(), Plural: plural.Resource, Versions: []string{kind.Version}}
}

// IsCustomGroup reports whether a CustomResourceDefinition may have an API group.
func IsCustomGroup(group string) bool {
	return strings.Contains(group, ".") && len(validation.IsDNS1123Subdomain(group)) == 0
}

// definedResource returns the resource of a CustomResourceDefinition's spec, or nil if that is invalid.
func definedResource(text json.RawMessage) *Resource {
	var spec struct {
		Group string `json:"group"`
		Scope string `json:"scope"`
		Names struct {
			Kind       string   `json:"kind"`
			Plural     string   `json:"plural"`
			ShortNames []string `json:"shortNames"`
		} `json:"names"`
		Versions []struct {
			Name   string `json:"name"`
			Served bool   `json:"served"`
		} `json:"versions"`
	}
	err := json.Unmarshal(text, &spec)
	r := &Resource{
		Group: spec.Group, Kind: spec.Names.Kind, Plural: spec.Names.Plural,
		ShortNames: spec.Names.ShortNames, ClusterScoped: spec.Scope == "Cluster",
	}
	for _, v := range spec.Versions {
		if v.Served {
			r.Versions = append(r.Versions, v.Name)
		}
	}
	invalid := func(name string) bool { return len(validation.IsDNS1035Label(name)) > 0 }
	if err != nil || !IsCustomGroup(r.Group) || invalid(r.Plural) || invalid(strings.ToLower(r.Kind)) ||
		len(r.Versions) == 0 || slices.ContainsFunc(r.Versions, invalid) {
		return nil
	}
	return r
}
