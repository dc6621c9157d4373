package apis

import (
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// The supported kinds, other than workloads.
const (
	KindPod                   = "Pod"
	KindConfigMap             = "ConfigMap"
	KindEndpoints             = "Endpoints"
	KindEndpointSlice         = "EndpointSlice"
	KindNamespace             = "Namespace"
	KindPersistentVolume      = "PersistentVolume"
	KindPersistentVolumeClaim = "PersistentVolumeClaim"
	KindPriorityClass         = "PriorityClass"
	KindSecret                = "Secret"
	KindService               = "Service"
	KindSidecarSet            = kruise.Kind
)

// kind describes a supported kind.
type kind struct {
	name          string
	aliases       []string       // plural and short names, as in kubectl
	versions      []string       // accepted apiVersions
	object        runtime.Object // empty prototype
	clusterScoped bool
	template      string // field path of the pod template, if any
}

var kinds = newKinds() //nolint:gochecknoglobals // read-only, and consulted several times for each object

func newKinds() []kind {
	core := []string{"v1"}
	return append([]kind{
		{name: KindPod, aliases: []string{"pods", "po"}, versions: core, object: &corev1.Pod{}},
		{name: KindConfigMap, aliases: []string{"configmaps", "cm"}, versions: core, object: &corev1.ConfigMap{}},
		{name: KindSecret, aliases: []string{"secrets"}, versions: core, object: &corev1.Secret{}},
		{name: KindService, aliases: []string{"services", "svc"}, versions: core, object: &corev1.Service{}},
		{name: KindEndpoints, aliases: []string{"ep"}, versions: core, object: &corev1.Endpoints{}},
		{
			name: KindEndpointSlice, aliases: []string{"endpointslices"}, versions: []string{discoveryv1.SchemeGroupVersion.String()},
			object: &discoveryv1.EndpointSlice{},
		},
		{
			name: KindPersistentVolumeClaim, aliases: []string{"persistentvolumeclaims", "pvc"}, versions: core,
			object: &corev1.PersistentVolumeClaim{},
		},
		{
			name: KindPersistentVolume, aliases: []string{"persistentvolumes", "pv"}, versions: core,
			object: &corev1.PersistentVolume{}, clusterScoped: true,
		},
		{name: KindNamespace, aliases: []string{"namespaces", "ns"}, versions: core, object: &corev1.Namespace{}, clusterScoped: true},
		{
			name: KindPriorityClass, aliases: []string{"priorityclasses", "pc"}, versions: []string{schedulingv1.SchemeGroupVersion.String()},
			object: &schedulingv1.PriorityClass{}, clusterScoped: true,
		},
		{
			name: KindSidecarSet, aliases: []string{"sidecarsets"}, versions: []string{kruise.V1Alpha1, kruise.V1Beta1},
			object: &kruise.SidecarSet{}, clusterScoped: true,
		},
	}, workloadKinds()...)
}

// Kinds returns all supported kinds.
func Kinds() []string {
	var names []string
	for _, k := range kinds {
		names = append(names, k.name)
	}
	return names
}

// New returns an empty object of a kind, which must be one of Kinds.
func New(kind string) runtime.Object { return kindNamed(kind).object.DeepCopyObject() }

// kindNamed returns the kind with exactly this name, or the zero value.
func kindNamed(name string) kind {
	for _, k := range kinds {
		if k.name == name {
			return k
		}
	}
	return kind{}
}

// ResolveKind resolves a kind, plural or short name as kubectl does. It returns "" for an unknown name.
func ResolveKind(name string) string { return findKind(name).name }

// findKind looks up a kind by name or alias, ignoring case. It returns the zero value for an unknown name.
func findKind(name string) kind {
	for _, k := range kinds {
		if strings.EqualFold(k.name, name) || slices.Contains(k.aliases, strings.ToLower(name)) {
			return k
		}
	}
	return kind{}
}

// KindOf returns the kind of an object from Decode, whose TypeMeta may be empty. Each Go type has the name of its kind.
// The kind of a StoredOnlyObject is qualified by its group, as in Role.rbac.authorization.k8s.io.
func KindOf(o runtime.Object) string {
	if p, ok := o.(*StoredOnlyObject); ok {
		return p.GroupKind().String()
	}
	return reflect.TypeOf(o).Elem().Name()
}

// VersionOf returns the newest API version of an object from Decode.
func VersionOf(o runtime.Object) string {
	versions := kindNamed(KindOf(o)).versions
	return versions[len(versions)-1]
}

// IsClusterScoped reports whether the objects of a kind have no namespace.
func IsClusterScoped(kind string) bool { return kindNamed(kind).clusterScoped }
