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

// The kinds that nodelet takes.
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

// kind is what there is to know of one of them.
type kind struct {
	name     string
	others   []string       // other names of it, as kubectl takes them
	versions []string       // of its API
	object   runtime.Object // one with nothing in it
	ofNode   bool           // its objects have no namespace
	template string         // path of the template of its pods, empty for none
}

var kinds = newKinds() //nolint:gochecknoglobals // read-only, and consulted several times for each object

func newKinds() []kind {
	core := []string{"v1"}
	return append([]kind{
		{name: KindPod, others: []string{"pods", "po"}, versions: core, object: &corev1.Pod{}},
		{name: KindConfigMap, others: []string{"configmaps", "cm"}, versions: core, object: &corev1.ConfigMap{}},
		{name: KindSecret, others: []string{"secrets"}, versions: core, object: &corev1.Secret{}},
		{name: KindService, others: []string{"services", "svc"}, versions: core, object: &corev1.Service{}},
		{name: KindEndpoints, others: []string{"ep"}, versions: core, object: &corev1.Endpoints{}},
		{
			name: KindEndpointSlice, others: []string{"endpointslices"}, versions: []string{discoveryv1.SchemeGroupVersion.String()},
			object: &discoveryv1.EndpointSlice{},
		},
		{
			name: KindPersistentVolumeClaim, others: []string{"persistentvolumeclaims", "pvc"}, versions: core,
			object: &corev1.PersistentVolumeClaim{},
		},
		{
			name: KindPersistentVolume, others: []string{"persistentvolumes", "pv"}, versions: core,
			object: &corev1.PersistentVolume{}, ofNode: true,
		},
		{name: KindNamespace, others: []string{"namespaces", "ns"}, versions: core, object: &corev1.Namespace{}, ofNode: true},
		{
			name: KindPriorityClass, others: []string{"priorityclasses", "pc"}, versions: []string{schedulingv1.SchemeGroupVersion.String()},
			object: &schedulingv1.PriorityClass{}, ofNode: true,
		},
		{
			name: KindSidecarSet, others: []string{"sidecarsets"}, versions: []string{kruise.V1Alpha1, kruise.V1Beta1},
			object: &kruise.SidecarSet{}, ofNode: true,
		},
	}, workloadKinds()...)
}

// Kinds returns all kinds that this node takes.
func Kinds() []string {
	var names []string
	for _, k := range kinds {
		names = append(names, k.name)
	}
	return names
}

// New returns an object of a kind with nothing in it. Kinds has the kind.
func New(kind string) runtime.Object { return kindNamed(kind).object.DeepCopyObject() }

// kindNamed returns the kind of a name, nothing for one that is not taken.
func kindNamed(name string) kind {
	for _, k := range kinds {
		if k.name == name {
			return k
		}
	}
	return kind{}
}

// KindCalled returns the kind that a name stands for, as kubectl takes it, empty for none.
func KindCalled(name string) string { return findKind(name).name }

// findKind returns the kind that a name stands for, nothing for none.
func findKind(name string) kind {
	for _, k := range kinds {
		if strings.EqualFold(k.name, name) || slices.Contains(k.others, strings.ToLower(name)) {
			return k
		}
	}
	return kind{}
}

// KindOf returns the kind of an object from Decode, whose TypeMeta may be empty. Each Go type has the name of its kind.
// The kind of a Passive is qualified by its group, as in Role.rbac.authorization.k8s.io.
func KindOf(o runtime.Object) string {
	if p, ok := o.(*Passive); ok {
		return p.GroupKind().String()
	}
	return reflect.TypeOf(o).Elem().Name()
}

// VersionOf returns the newest API version of an object that Decode makes.
func VersionOf(o runtime.Object) string {
	versions := kindNamed(KindOf(o)).versions
	return versions[len(versions)-1]
}

// OfNode reports whether the objects of a kind have no namespace.
func OfNode(kind string) bool { return kindNamed(kind).ofNode }
