// Package rbac evaluates the Roles and bindings of manifests for service accounts. It is pure.
package rbac

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/auth/rbac/validation"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// Policy is a set of roles and bindings. It is immutable, and its zero value allows nothing.
type Policy struct {
	roles    map[types.NamespacedName]role // a ClusterRole has no namespace
	bindings []binding
}

type role struct {
	labels labels.Set
	rules  []rbacv1.PolicyRule
	// aggregates select the ClusterRoles whose rules this one includes.
	aggregates []metav1.LabelSelector
}

type binding struct {
	namespace string // empty for a ClusterRoleBinding
	role      types.NamespacedName
	subjects  []rbacv1.Subject
}

// New returns the policy of the RBAC objects in a list.
func New(list []objects.Object) Policy {
	p := Policy{roles: defaultRoles()}
	for _, o := range objects.OfType[*apis.StoredOnlyObject](list) {
		switch typed := o.Typed.(type) {
		case *rbacv1.Role:
			p.roles[pod.KeyOf(o)] = role{rules: typed.Rules}
		case *rbacv1.ClusterRole:
			r := role{labels: o.Labels, rules: typed.Rules}
			if typed.AggregationRule != nil { // in a cluster, the ClusterRole aggregation controller overwrites the rules
				r.rules, r.aggregates = nil, typed.AggregationRule.ClusterRoleSelectors
			}
			p.roles[pod.KeyOf(o)] = r
		case *rbacv1.RoleBinding:
			b := binding{namespace: o.Namespace, role: types.NamespacedName{Name: typed.RoleRef.Name}, subjects: typed.Subjects}
			if typed.RoleRef.Kind == "Role" {
				b.role.Namespace = o.Namespace
			}
			p.bindings = append(p.bindings, b)
		}
	}
	return p
}

// AccountOf returns the service account of a pod or template in a namespace.
func AccountOf(namespace string, spec *corev1.PodSpec) types.NamespacedName {
	return types.NamespacedName{Namespace: namespace, Name: cmp.Or(spec.ServiceAccountName, spec.DeprecatedServiceAccount, "default")}
}

// Automounts reports whether a pod accepts a token. account is nil if its ServiceAccount has no manifest.
func Automounts(spec *corev1.PodSpec, account *corev1.ServiceAccount) bool {
	return ptr.Deref(spec.AutomountServiceAccountToken, account == nil || ptr.Deref(account.AutomountServiceAccountToken, true))
}

// UserName returns the name under which a service account authenticates.
func UserName(account types.NamespacedName) string {
	return "system:serviceaccount:" + account.Namespace + ":" + account.Name
}

func (b binding) appliesTo(account types.NamespacedName) bool {
	return slices.ContainsFunc(b.subjects, func(s rbacv1.Subject) bool {
		switch s.Kind {
		case rbacv1.ServiceAccountKind:
			return s.Name == account.Name && cmp.Or(s.Namespace, b.namespace) == account.Namespace
		case rbacv1.UserKind:
			return s.Name == UserName(account)
		}
		return s.Name == "system:authenticated" || s.Name == "system:serviceaccounts" || s.Name == "system:serviceaccounts:"+account.Namespace
	})
}

// Bound reports whether any binding applies to an account.
func (p Policy) Bound(account types.NamespacedName) bool {
	return slices.ContainsFunc(p.bindings, func(b binding) bool { return b.appliesTo(account) })
}

// AnyNamespace makes Rules include the RoleBindings of all namespaces. A path segment cannot have this value.
const AnyNamespace = "/"

// Rules returns the rules of an account in a namespace, or those that hold everywhere if namespace is empty.
func (p Policy) Rules(account types.NamespacedName, namespace string) (rules []rbacv1.PolicyRule) {
	visited := map[types.NamespacedName]bool{}
	for _, b := range p.bindings {
		if (b.namespace == "" || b.namespace == namespace || namespace == AnyNamespace) && b.appliesTo(account) {
			rules = p.appendRules(rules, b.role, visited)
		}
	}
	return rules
}

func (p Policy) appendRules(
	rules []rbacv1.PolicyRule, key types.NamespacedName, visited map[types.NamespacedName]bool,
) []rbacv1.PolicyRule {
	if visited[key] {
		return rules
	}
	visited[key] = true
	rules = append(rules, p.roles[key].rules...)
	for _, aggregate := range p.roles[key].aggregates {
		selector, err := metav1.LabelSelectorAsSelector(&aggregate)
		for other, r := range p.roles {
			if err == nil && other.Namespace == "" && selector.Matches(r.labels) {
				rules = p.appendRules(rules, other, visited)
			}
		}
	}
	return rules
}

// Request has the attributes that rules match.
type Request struct {
	Verb string
	// Path is set for a request that is not about a resource.
	Path string
	// Resource includes the subresource, as in pods/log.
	Group, Resource, Namespace, Name string
}

// Allows reports whether the rules of an account cover a request.
func (p Policy) Allows(account types.NamespacedName, r Request) bool {
	needed := rbacv1.PolicyRule{Verbs: []string{r.Verb}}
	if r.Path != "" {
		needed.NonResourceURLs = []string{r.Path}
	} else {
		needed.APIGroups, needed.Resources, needed.ResourceNames = []string{r.Group}, []string{r.Resource}, []string{r.Name}
	}
	covered, _ := validation.Covers(p.Rules(account, r.Namespace), []rbacv1.PolicyRule{needed})
	return covered
}
