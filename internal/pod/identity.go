package pod

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Annotations that a source writes on each pod that it delivers. The names are
// the kubelet's own, so that tools which read them keep working.
const (
	SourceAnnotation = "kubernetes.io/config.source" // "file", "http" or "api"
	OriginAnnotation = "nodelet.dev/config.origin"   // the file path or URL
)

// Annotations that the source of a cluster's pods writes on what it delivers, since only it can ask the API server.
const (
	// RuntimeHandlerAnnotation is, on a pod, the handler that its RuntimeClass names.
	RuntimeHandlerAnnotation = "nodelet.dev/runtime-handler"
	// VolumePathAnnotation is, on a PersistentVolumeClaim, where its volume is on the node, and
	// VolumeProblemAnnotation why that cannot be mounted.
	VolumePathAnnotation    = "nodelet.dev/volume-path"
	VolumeProblemAnnotation = "nodelet.dev/volume-problem"
	// VolumeTypeAnnotation is, on a PersistentVolumeClaim, the type of the volume at that path.
	VolumeTypeAnnotation = "nodelet.dev/volume-type"
)

// ClusterSource is the source whose pods the API server of a cluster has.
const ClusterSource = "api"

// FromCluster reports whether the scheduler of a cluster placed the pod on this node. One that cannot run here
// fails, and its controller makes another elsewhere; a pod of the machine itself waits until it can.
func FromCluster(p *corev1.Pod) bool { return Source(p) == ClusterSource }

// ObjectKey names a pod, or an object that a pod refers to. A cluster and the machine itself may both have one of a name: a pod
// means that of where it comes from.
type ObjectKey struct {
	types.NamespacedName
	Cluster bool
}

// Refer returns the key of an object that a pod calls by a name.
func Refer(p *corev1.Pod, name string) ObjectKey {
	return ObjectKey{types.NamespacedName{Namespace: p.Namespace, Name: name}, FromCluster(p)}
}

// ScopedKey returns the key that distinguishes a local pod from a cluster pod of the same name.
func ScopedKey(p *corev1.Pod) ObjectKey { return Refer(p, p.Name) }

// Compare orders by namespace, then name; what the machine itself has comes first.
func (k ObjectKey) Compare(other ObjectKey) int {
	switch order := CompareKeys(k.NamespacedName, other.NamespacedName); {
	case order != 0 || k.Cluster == other.Cluster:
		return order
	case other.Cluster:
		return -1
	default:
		return 1
	}
}

// OnlyStored reports whether, of all places, only the store of this machine is sure to have the pod: its API server may
// be away, and what SidecarSets gave it is written nowhere else.
func OnlyStored(p *corev1.Pod) bool {
	injected := func(c corev1.Container) bool { return Injected(&c) }
	return FromCluster(p) || slices.ContainsFunc(p.Spec.Containers, injected) || slices.ContainsFunc(p.Spec.InitContainers, injected)
}

// KeyOf returns the namespace and name of an object. A pod has them whatever instance of it is alive.
func KeyOf(o metav1.Object) types.NamespacedName {
	return types.NamespacedName{Namespace: o.GetNamespace(), Name: o.GetName()}
}

// ParseKey is the inverse of [types.NamespacedName.String].
func ParseKey(s string) types.NamespacedName {
	namespace, name, _ := strings.Cut(s, string(types.Separator))
	return types.NamespacedName{Namespace: namespace, Name: name}
}

// CompareKeys orders by namespace, then name.
func CompareKeys(a, b types.NamespacedName) int {
	return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Name, b.Name))
}

// Instance is one incarnation of a pod together with what is remembered of it:
// the unit that the durable store keeps.
type Instance struct {
	// User is the pod as its author wrote it: decoded, not defaulted.
	User *corev1.Pod `json:"user"`
	// Pod is the effective pod: defaulted, with UID, what the workers run.
	Pod *corev1.Pod `json:"pod"`
	// Sidecars is what the SidecarSets of the node put into it.
	Sidecars Sidecars `json:"sidecars,omitempty"`
	// Record is what the worker remembers.
	Record Record `json:"record"`
}

// UID returns the UID of the instance.
func (i Instance) UID() types.UID { return i.Pod.UID }

// Source returns the name of the source that delivered the pod.
func Source(p *corev1.Pod) string { return p.Annotations[SourceAnnotation] }

// Origin returns the file path or URL that the pod came from.
func Origin(p *corev1.Pod) string { return p.Annotations[OriginAnnotation] }
