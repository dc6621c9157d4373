package apps

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/google/uuid"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// Object is a workload with its defaults: *appsv1.Deployment, *appsv1.ReplicaSet,
// *appsv1.StatefulSet, *appsv1.DaemonSet, *batchv1.Job, *batchv1.CronJob or *corev1.ReplicationController.
type Object interface {
	metav1.Object
	runtime.Object
}

// Kinds lists the workload kinds.
func Kinds() []string {
	return []string{"Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "Job", "CronJob", "ReplicationController"}
}

// RunsToCompletion reports whether the pods of a kind of workload are meant to end.
func RunsToCompletion(kind string) bool { return kind == "Job" || kind == "CronJob" }

// Key identifies a workload, or any other object by its kind.
type Key struct {
	Kind string // such as Deployment
	types.NamespacedName
}

// String formats the key as users write it, such as deployment/web. A namespace other than default is prepended.
func (k Key) String() string {
	name := strings.ToLower(k.Kind) + "/" + k.Name
	if k.Namespace == corev1.NamespaceDefault || k.Namespace == "" {
		return name
	}
	return k.Namespace + "/" + name
}

// UID returns a UID that depends only on the key, for an object that no API server has given one.
func (k Key) UID() types.UID {
	return types.UID(uuid.NewSHA1(uuid.NameSpaceURL, []byte("https://nodelet.dev/"+k.String())).String())
}

// ParseKey is the inverse of [Key.String] for a workload. It returns the zero Key for malformed text.
func ParseKey(text string) Key {
	parts := strings.Split(text, "/")
	if len(parts) < 3 {
		parts = append([]string{corev1.NamespaceDefault}, parts...)
	}
	for _, kind := range Kinds() {
		if len(parts) >= 3 && strings.EqualFold(kind, parts[1]) {
			return Key{Kind: kind, Namespace: parts[0], Name: parts[2]}
		}
	}
	return Key{}
}

// KeyOf returns the key of a workload.
func KeyOf(o Object) Key {
	return Key{Kind: KindOf(o), Namespace: o.GetNamespace(), Name: o.GetName()}
}

// KindOf returns the kind of a workload.
func KindOf(o Object) string {
	switch o.(type) {
	case *appsv1.Deployment:
		return "Deployment"
	case *appsv1.ReplicaSet:
		return "ReplicaSet"
	case *corev1.ReplicationController:
		return "ReplicationController"
	case *appsv1.StatefulSet:
		return "StatefulSet"
	case *appsv1.DaemonSet:
		return "DaemonSet"
	case *batchv1.Job:
		return "Job"
	case *batchv1.CronJob:
		return "CronJob"
	}
	panic(fmt.Sprintf("%T is not a workload", o))
}

// Annotation marks a pod created by a workload. Its value is the workload's kind and name, such as
// "Deployment/web". A CronJob's pod names the CronJob, not the Job.
const Annotation = pod.WorkloadAnnotation

// OwnerOf returns the workload that created a pod, or false if there is none.
func OwnerOf(p *corev1.Pod) (Key, bool) {
	kind, name, marked := strings.Cut(p.Annotations[Annotation], "/")
	return Key{Kind: kind, Namespace: p.Namespace, Name: name}, marked
}

// PodName returns the name of the pod with an ordinal.
func PodName(owner string, number int) string { return owner + "-" + strconv.Itoa(number) }

// ReplicaClaimName returns the name of the claim that a StatefulSet's pod gets from a volumeClaimTemplate.
func ReplicaClaimName(template, podName string) string { return template + "-" + podName }

// CountOrDefault returns an optional count such as spec.replicas, which defaults to 1.
func CountOrDefault(n *int32) int {
	return int(ptr.Deref(n, 1))
}

// FirstOrdinal returns the number of a StatefulSet's first replica.
func FirstOrdinal(o *appsv1.StatefulSet) int {
	return int(ptr.Deref(o.Spec.Ordinals, appsv1.StatefulSetOrdinals{}).Start)
}

// Claims expands the volumeClaimTemplates of a StatefulSet for each ordinal. The claims outlive the pods.
func Claims(o *appsv1.StatefulSet) []*corev1.PersistentVolumeClaim {
	var out []*corev1.PersistentVolumeClaim
	first := FirstOrdinal(o)
	for number := first; number < first+CountOrDefault(o.Spec.Replicas); number++ {
		for i := range o.Spec.VolumeClaimTemplates {
			c := o.Spec.VolumeClaimTemplates[i].DeepCopy()
			c.Namespace, c.Name = o.Namespace, ReplicaClaimName(c.Name, PodName(o.Name, number))
			c.Labels, c.Annotations = Merge(c.Labels, o.Spec.Selector.MatchLabels), Merge(c.Annotations, nil)
			out = append(out, c)
		}
	}
	return out
}

// Merge returns a new map with the entries of both; the second wins.
func Merge(to, more map[string]string) map[string]string {
	return labels.Merge(to, more)
}

// SameOwner reports whether two pods belong to the same workload, or are bare pods of one namespace.
func SameOwner(a, b *corev1.Pod) bool {
	return a.Namespace == b.Namespace && a.Annotations[Annotation] == b.Annotations[Annotation]
}

// AddClaimVolumes adds a volume with the pod's own claim for each volumeClaimTemplate, replacing any volume of the same
// name.
func AddClaimVolumes(spec *corev1.PodSpec, templates []corev1.PersistentVolumeClaim, podName string) {
	for i := range templates {
		name := templates[i].Name
		volume := corev1.Volume{
			Name:                  name,
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: ReplicaClaimName(name, podName)},
		}
		found := false
		for j := range spec.Volumes {
			if spec.Volumes[j].Name == name {
				spec.Volumes[j] = volume
				found = true
			}
		}
		if !found {
			spec.Volumes = append(spec.Volumes, volume)
		}
	}
}
