package pod

import (
	"cmp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Annotations that a source sets on each of its pods. SourceAnnotation has the kubelet's name, for tools that read it.
const (
	SourceAnnotation = "kubernetes.io/config.source" // "file", "http" or "api"
	OriginAnnotation = "nodelet.dev/config.origin"   // the file path or URL
)

// UnpublishedAnnotation marks a LoadBalancer Service that gets no port of the machine. Its value is the field that causes this. Only a
// source sets it. It is stored with the Service, so that the Service does not count as installed with that field after a restart.
const UnpublishedAnnotation = "nodelet.dev/unpublished"

// Annotations that the cluster source sets, because only it can query the API server.
const (
	// RuntimeHandlerAnnotation holds the handler of a pod's RuntimeClass.
	RuntimeHandlerAnnotation = "nodelet.dev/runtime-handler"
	// VolumePathAnnotation holds the host path of a PersistentVolumeClaim's volume, and VolumeProblemAnnotation the
	// reason why it cannot be mounted.
	VolumePathAnnotation    = "nodelet.dev/volume-path"
	VolumeProblemAnnotation = "nodelet.dev/volume-problem"
	// VolumeTypeAnnotation holds the type of the volume at that path.
	VolumeTypeAnnotation = "nodelet.dev/volume-type"
)

// AgentOwner is the agent's Owner in runtime.Options. It is no label value, so no other program chooses it by accident.
const AgentOwner = "nodelet.dev/agent"

// SharedOwnerLabel is the value of the ownership label that the agent shares with the clients that have no owner.
const SharedOwnerLabel = "true"

// ClusterSource is the name of the API server source.
const ClusterSource = "api"

// FirstListTimeout is how long stored cluster pods wait for the API server after a boot, counted from the start of the agent.
// It does not apply to the pods of StatefulSets.
const FirstListTimeout = time.Minute

// FromClusterStatefulSet reports whether a StatefulSet of the cluster controls a pod. OpenKruise's kind of that name counts too.
func FromClusterStatefulSet(p *corev1.Pod) bool {
	owner := metav1.GetControllerOfNoCopy(p)
	return FromCluster(p) && owner != nil && owner.Kind == "StatefulSet"
}

// FromCluster reports whether a pod comes from the API server. A cluster pod that cannot run on this node fails, so
// that its controller replaces it. A local pod waits instead.
func FromCluster(p *corev1.Pod) bool { return Source(p) == ClusterSource }

// FromManifest reports whether a pod comes from the agent's files or URL. The pods of a program that embeds the engine have no source.
func FromManifest(p *corev1.Pod) bool { return Source(p) != "" && !FromCluster(p) }

// IsBareManifest reports whether a pod is itself an object in the agent's files or URL, and not the pod of a workload. It is a
// static pod if the agent runs as the kubelet.
func IsBareManifest(p *corev1.Pod) bool { return FromManifest(p) && !FromWorkload(p) }

// MirrorName returns the name of a local pod's mirror pod, which is unique in the cluster.
func MirrorName(name, node string) string { return name + "-" + node }

// WithName returns a shallow copy of a pod with another name, or the pod itself if name is empty.
func WithName(p *corev1.Pod, name string) *corev1.Pod {
	if name == "" {
		return p
	}
	named := *p
	named.Name = name
	return &named
}

// WithDownwardAPIName is WithName for the name that containers see in their hostname and the downward API. A workload's pod
// keeps its own name there, because applications derive their ordinal and their data paths from it.
func WithDownwardAPIName(p *corev1.Pod, name string) *corev1.Pod {
	if FromWorkload(p) {
		return p
	}
	return WithName(p, name)
}

// ObjectKey identifies a pod or an object that a pod references. Local and cluster objects can share a name, and a pod
// only sees those of its own scope.
type ObjectKey struct {
	types.NamespacedName
	Cluster bool
}

// RefKey returns the key of the object that a pod references by name.
func RefKey(p *corev1.Pod, name string) ObjectKey {
	return ObjectKey{types.NamespacedName{Namespace: p.Namespace, Name: name}, FromCluster(p)}
}

// ScopedKey returns the key that distinguishes a local pod from a cluster pod of the same name.
func ScopedKey(p *corev1.Pod) ObjectKey { return RefKey(p, p.Name) }

// Compare orders by namespace, then name, and local objects before cluster objects.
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

// NeedsCheckpoint reports whether recovering a pod depends on the state file: the API server may be unavailable, and
// injected containers are recorded nowhere else.
func NeedsCheckpoint(p *corev1.Pod) bool { return FromCluster(p) || HasInjected(p) }

// HasInjected reports whether a pod has a container of a SidecarSet.
func HasInjected(p *corev1.Pod) bool {
	injected := func(c corev1.Container) bool { return Injected(&c) }
	return slices.ContainsFunc(p.Spec.Containers, injected) || slices.ContainsFunc(p.Spec.InitContainers, injected)
}

// KeyOf returns the namespace and name of an object. Unlike the UID, they survive the replacement of a pod.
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

// Instance is the stored state of one pod UID.
type Instance struct {
	// Submitted is the pod as submitted, without defaults.
	Submitted *corev1.Pod `json:"user"`
	// Pod is the effective pod that the worker runs, with defaults and a UID.
	Pod *corev1.Pod `json:"pod"`
	// Sidecars is the state of SidecarSet injection.
	Sidecars Sidecars `json:"sidecars,omitempty"`
	// Record is the state of the pod worker.
	Record Record `json:"record"`
}

// UID returns the UID of the instance.
func (i Instance) UID() types.UID { return i.Pod.UID }

// Source returns the name of the source that delivered the pod.
func Source(p *corev1.Pod) string { return p.Annotations[SourceAnnotation] }

// Origin returns the file path or URL that an object came from.
func Origin(o metav1.Object) string { return o.GetAnnotations()[OriginAnnotation] }
