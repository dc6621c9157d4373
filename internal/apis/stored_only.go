package apis

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	yaml3 "go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation"
	kjson "sigs.k8s.io/json"
)

// IsShared reports whether unrelated manifests may define the same object. o may be nil if only its kind is known.
func IsShared(kind string, o runtime.Object) bool {
	_, storedOnly := o.(*StoredOnlyObject)
	return storedOnly || kind == KindNamespace
}

// StoredOnlyObject is an object that nodelet stores and serves, but does not run: a ServiceAccount, an Ingress or a custom
// resource, for example.
type StoredOnlyObject struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	// Fields are the other top-level fields. Their values are never modified.
	Fields map[string]json.RawMessage
	// Typed is the decoded form of a ServiceAccount or an RBAC object, and nil for other kinds. Its metadata is empty.
	Typed runtime.Object
	// Defines is the resource of a valid CustomResourceDefinition.
	Defines *Resource
	// DefaultedSpec is the spec of a NetworkPolicy with its defaults. It is set exactly for the policies to enforce, and so is nil for an
	// invalid policy that an earlier nodelet version installed. It is served, but not stored.
	DefaultedSpec json.RawMessage
	// Unservable is why the API must not serve the object, or "". A client would fail to decode the whole list, or a policy controller
	// would stop enforcing the other policies.
	Unservable string
}

// The stored-only kinds that nodelet reads, as KindOf returns them.
const (
	KindServiceAccount = "ServiceAccount"
	KindIngress        = "Ingress.networking.k8s.io"
	KindIngressClass   = "IngressClass.networking.k8s.io"
	KindNetworkPolicy  = "NetworkPolicy.networking.k8s.io"
	KindCRD            = "CustomResourceDefinition.apiextensions.k8s.io"
)

type storedOnlyHeader struct {
	metav1.TypeMeta `json:",inline"`
	Metadata        metav1.ObjectMeta `json:"metadata"`
}

// newRBACOrServiceAccount returns an empty value for StoredOnlyObject.Typed.
func newRBACOrServiceAccount(kind schema.GroupKind) runtime.Object {
	switch kind.String() {
	case KindServiceAccount:
		return &corev1.ServiceAccount{}
	case "Role." + rbacv1.GroupName:
		return &rbacv1.Role{}
	case "ClusterRole." + rbacv1.GroupName:
		return &rbacv1.ClusterRole{}
	case "RoleBinding." + rbacv1.GroupName, "ClusterRoleBinding." + rbacv1.GroupName: // they have the same fields
		return &rbacv1.RoleBinding{}
	}
	return nil
}

// GroupKind returns the object's group and kind.
func (o *StoredOnlyObject) GroupKind() schema.GroupKind { return o.GroupVersionKind().GroupKind() }

// DeepCopyObject implements runtime.Object.
func (o *StoredOnlyObject) DeepCopyObject() runtime.Object {
	out := *o
	out.ObjectMeta, out.Fields = *o.DeepCopy(), maps.Clone(o.Fields)
	return &out
}

// UnmarshalJSON implements json.Unmarshaler.
func (o *StoredOnlyObject) UnmarshalJSON(data []byte) error {
	var h storedOnlyHeader
	if err := errors.Join(kjson.UnmarshalCaseSensitivePreserveInts(data, &h), json.Unmarshal(data, &o.Fields)); err != nil {
		return err
	}
	o.TypeMeta, o.ObjectMeta = h.TypeMeta, h.Metadata
	for _, name := range []string{"apiVersion", "kind", "metadata"} {
		delete(o.Fields, name)
	}
	if KindOf(o) == KindNetworkPolicy {
		var err error
		if o.DefaultedSpec, err = defaultNetworkPolicySpec(o.Fields); err != nil {
			o.Unservable = "it is invalid: " + err.Error()
		}
	} else {
		o.Unservable = o.whyUndecodable()
	}
	if KindOf(o) == KindCRD {
		o.Defines = definedResource(o.Fields["spec"])
	}
	if o.Typed = newRBACOrServiceAccount(o.GroupKind()); o.Typed == nil {
		return nil
	}
	body, err := json.Marshal(o.Fields)
	return errors.Join(err, json.Unmarshal(body, o.Typed))
}

// MarshalJSON implements json.Marshaler.
func (o *StoredOnlyObject) MarshalJSON() ([]byte, error) {
	metadata, err := json.Marshal(&o.ObjectMeta)
	if err != nil {
		return nil, err
	}
	all := map[string]json.RawMessage{"apiVersion": quoted(o.APIVersion), "kind": quoted(o.Kind), "metadata": metadata}
	maps.Copy(all, o.Fields)
	return json.Marshal(all)
}

// attachStoredOnlyObject decodes an object of a kind that nodelet does not run into report.StoredOnly. A malformed
// object is only a warning, because earlier nodelet versions accepted it. It is not stored: a misspelled resourceNames would
// make a Role grant more access.
func (d *decoder) attachStoredOnlyObject(n *yaml3.Node, h header, report Error) Error {
	kind := schema.FromAPIVersionAndKind(h.apiVersion, h.kind)
	r, builtin := BuiltinResource(kind.GroupKind())
	if h.name == "" || !builtin && !IsCustomGroup(kind.Group) {
		return report
	}
	o := &StoredOnlyObject{}
	var problems []Error
	switch typed := newRBACOrServiceAccount(kind.GroupKind()); {
	case builtin && !slices.Contains(r.Versions, kind.Version):
		problems = []Error{{Field: "apiVersion", Detail: "must be " + r.WithVersion(r.Versions[0]).GroupVersion().String()}}
	case len(validation.IsDNS1035Label(kind.Version)) > 0:
		problems = []Error{{Field: "apiVersion", Detail: "must end with a version, such as v1"}}
	case d.sizes.size(n) > objectBytesMax:
		problems = []Error{{Detail: fmt.Sprintf("the object is larger than %d MiB", objectBytesMax>>20)}}
	case typed != nil:
		problems = d.tree.decodeStrict(n, typed)
	}
	if len(problems) == 0 {
		problems = d.decodeStoredOnly(n, kind, o)
	}
	if d.tree.syntaxErr != nil {
		problems, d.tree.syntaxErr = []Error{*d.tree.syntaxErr}, nil
	}
	if len(problems) > 0 {
		first := problems[0]
		return Error{Line: cmp.Or(first.Line, report.Line), Field: first.Field, Reason: ReasonMalformed, Detail: first.Detail}
	}
	report.StoredOnly = o
	return report
}

func (d *decoder) decodeStoredOnly(n *yaml3.Node, kind schema.GroupVersionKind, o *StoredOnlyObject) []Error {
	var raw bytes.Buffer
	d.tree.json(&raw, n, 0)
	if d.tree.syntaxErr != nil {
		return nil
	}
	// The items of a typed list have no kind of their own.
	text := fmt.Appendf(nil, `{"apiVersion":%s,"kind":%s,%s`, quoted(kind.GroupVersion().String()), quoted(kind.Kind), raw.Bytes()[1:])
	if o.UnmarshalJSON(text) != nil {
		return []Error{{Field: "metadata", Detail: "has a value of the wrong type; put labels and annotations in quotes"}}
	}
	delete(o.Fields, "status")
	if b, ok := o.Typed.(*rbacv1.RoleBinding); ok {
		return checkBinding(b, o.Kind == "RoleBinding")
	}
	if KindOf(o) == KindCRD && o.Defines == nil {
		return []Error{{Field: "spec", Detail: "must have a valid group, names.kind and names.plural, and a served version"}}
	}
	return nil
}

// checkBinding finds the mistakes with which a binding would silently grant nothing.
func checkBinding(b *rbacv1.RoleBinding, namespaced bool) []Error {
	if b.RoleRef.Kind != "ClusterRole" && (b.RoleRef.Kind != "Role" || !namespaced) {
		return []Error{{Field: "roleRef.kind", Detail: "must be ClusterRole, or Role in a RoleBinding"}}
	}
	for i, s := range b.Subjects {
		switch {
		case !slices.Contains([]string{rbacv1.ServiceAccountKind, rbacv1.UserKind, rbacv1.GroupKind}, s.Kind):
			return []Error{{Field: fmt.Sprintf("subjects[%d].kind", i), Detail: "must be ServiceAccount, User or Group"}}
		case s.Kind == rbacv1.ServiceAccountKind && s.Namespace == "" && !namespaced:
			return []Error{{Field: fmt.Sprintf("subjects[%d].namespace", i), Detail: "must be set in a ClusterRoleBinding"}}
		}
	}
	return nil
}
