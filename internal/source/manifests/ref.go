package manifests

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
)

// Ref is a key that prints as commands name an object.
type Ref objects.Ref

// NewRef returns the identity of an object, with the namespace defaulted, or dropped for a cluster-scoped kind.
func NewRef(kind, namespace, name string) Ref {
	if clusterScoped(kind) {
		namespace = ""
	} else {
		namespace = cmp.Or(namespace, corev1.NamespaceDefault)
	}
	return Ref{Kind: kind, Namespace: namespace, Name: name}
}

func refOf(o objects.Object) Ref { return NewRef(apis.KindOf(o), o.GetNamespace(), o.GetName()) }

func refOfDocument(p *apis.RawDocument) Ref { return NewRef(p.Kind, p.Namespace, p.Name) }

// String returns the name as users write it, such as deployment/web or shop/pod/web.
func (r Ref) String() string {
	return printable.Line(apps.Key(r).String()) // the names of skipped objects are not validated
}

// formatRefs names objects in a message.
func formatRefs(refs []Ref) string {
	const namedMax = 20
	names := printable.Strings(refs[:min(len(refs), namedMax)])
	if len(refs) > namedMax {
		names = append(names, fmt.Sprintf("and %d more", len(refs)-namedMax))
	}
	return strings.Join(names, ", ")
}

// clusterScoped reports whether objects of a kind are named without a namespace. For custom kinds, such as ClusterIssuer,
// it relies on naming conventions.
func clusterScoped(kind string) bool {
	unserved := []string{"ComponentStatus", "CSINode", "IPAddress", "Node", "PodSecurityPolicy", "ResourceSlice", "ServiceCIDR"}
	return apis.IsClusterScoped(kind) || slices.Contains(unserved, kind) || strings.HasPrefix(kind, "Cluster") && kind != "Cluster" ||
		strings.HasSuffix(kind, "Class") || strings.HasPrefix(kind, "Validating") || strings.HasPrefix(kind, "Mutating") ||
		slices.ContainsFunc(apis.BuiltinResources(), func(r apis.Resource) bool { return r.ClusterScoped && r.Kind == kind })
}

// ResolveKind resolves a resource name as kubectl takes it, such as cm, ingresses or deployments.apps. It knows the kinds
// that nodelet runs, common built-in ones, and those in the directory. It returns "" for any other.
func (d *Dir) ResolveKind(text string) string {
	name, group, _ := strings.Cut(strings.ToLower(text), ".")
	group = strings.TrimPrefix(group, "v1.")
	groups := []string{"", "apps", "batch", "discovery.k8s.io", "scheduling.k8s.io", "apps.kruise.io"}
	if kind := apis.ResolveKind(name); kind != "" && slices.Contains(groups, group) && d.customKind(name, group) == "" {
		return kind
	}
	for short, kind := range map[string]string{
		"sa": "ServiceAccount", "ing": "Ingress", "netpol": "NetworkPolicy", "crd": "CustomResourceDefinition",
		"hpa": "HorizontalPodAutoscaler", "pdb": "PodDisruptionBudget", "sc": "StorageClass", "quota": "ResourceQuota",
		"limits": "LimitRange", "role": "Role", "rolebinding": "RoleBinding", "clusterrole": "ClusterRole",
		"clusterrolebinding": "ClusterRoleBinding",
	} {
		if group == "" && (name == short || isNameOf(name, kind)) {
			return kind
		}
	}
	return d.customKind(name, group)
}

// customKind looks for a resource among the installed objects of kinds that nodelet does not run.
func (d *Dir) customKind(name, group string) string {
	for _, f := range d.files {
		for _, ref := range f.refs {
			kind, _, qualified := strings.Cut(ref.Kind, ".")
			if (group == f.byRef[ref].Group || group == "" && !qualified) && isNameOf(name, kind) && apis.ResolveKind(ref.Kind) == "" {
				return ref.Kind
			}
		}
	}
	return ""
}

func isNameOf(name, kind string) bool {
	plural, singular := meta.UnsafeGuessKindToResource(schema.GroupVersionKind{Kind: kind})
	return name == singular.Resource || name == plural.Resource || name == singular.Resource+"s"
}
