package workload

import (
	"fmt"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Object is a workload with its defaults: *appsv1.Deployment, *appsv1.ReplicaSet,
// *appsv1.StatefulSet, *appsv1.DaemonSet, *batchv1.Job, *batchv1.CronJob or *corev1.ReplicationController.
type Object interface {
	metav1.Object
	runtime.Object
}

// Kinds are those of workloads.
func Kinds() []string {
	return []string{"Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "Job", "CronJob", "ReplicationController"}
}

// Key names a workload.
type Key struct {
	Kind string // such as Deployment
	types.NamespacedName
}

// String returns the key as users write it, such as deployment/web, with its namespace unless
// that is the default one.
func (k Key) String() string {
	name := strings.ToLower(k.Kind) + "/" + k.Name
	if k.Namespace == corev1.NamespaceDefault {
		return name
	}
	return k.Namespace + "/" + name
}

// ParseKey is the inverse of [Key.String].
func ParseKey(text string) Key {
	parts := strings.Split(text, "/")
	if len(parts) < 3 {
		parts = append([]string{corev1.NamespaceDefault}, parts...)
	}
	for _, kind := range Kinds() {
		if strings.EqualFold(kind, parts[1]) {
			return Key{Kind: kind, NamespacedName: types.NamespacedName{Namespace: parts[0], Name: parts[2]}}
		}
	}
	return Key{}
}

// KeyOf returns the key of a workload.
func KeyOf(o Object) Key {
	return Key{Kind: kindOf(o), NamespacedName: types.NamespacedName{Namespace: o.GetNamespace(), Name: o.GetName()}}
}

func kindOf(o Object) string {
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

// Member is a pod of a workload that is there.
type Member struct {
	// Pod is the version that was wanted last. It is wanted again, as the same value, until it is
	// the turn of the pod to change.
	Pod *corev1.Pod
	// Settled says that this version is at work, and that what follows was seen since.
	Settled bool
	// Leaving says that the pod ends since nobody wants it any more.
	Leaving bool
	// Stopped says that a user or a shutdown keeps the pod from running.
	Stopped bool
	// Unobserved says that the status is the stored one: the runtime has not been asked yet.
	Unobserved bool
	// ReadySince is zero for one that is not ready.
	ReadySince pod.Timestamp
	// StartLatency is how long the runtime took to start its slowest container.
	StartLatency time.Duration
	// Phase is PodSucceeded or PodFailed for one that ended, at Ended.
	Phase          corev1.PodPhase
	Created, Ended pod.Timestamp
	// Restarts are those of its containers.
	Restarts int32
}

func (m *Member) ready() bool { return !m.ReadySince.IsZero() }

// Input is what is known of one workload.
type Input struct {
	Workload Object
	// Members are the pods that it made, by name.
	Members map[string]Member
	// State is what was remembered of it, and Stored says that it is in the state file.
	State  State
	Stored bool
	// Node is what a DaemonSet looks at.
	Node *corev1.Node
	Now  pod.Timestamp
	// Suffix follows the name of the workload in the names of its pods. See [Suffixes].
	Suffix string
	// Uses sums up the values that a container would get from ConfigMaps and Secrets now.
	Uses pod.UsesFunc
	// CannotSurge returns why a surge pod cannot run beside so many replicas, or "".
	CannotSurge func(surge *corev1.Pod, replicas int) string
}

// Decision is what a workload wants now.
type Decision struct {
	// Pods are all that it wants, in order of their names. What is not among them ends.
	Pods  []*corev1.Pod
	State State
	// WakeAt is when to decide again if nothing happens before, zero for never.
	WakeAt pod.Timestamp
	Events []Event
	Status Status
}

func (d *Decision) wakeAt(at pod.Timestamp) { d.WakeAt = pod.Earliest(d.WakeAt, at) }

// reached reports whether a time has come, and otherwise asks for a decision then.
func (d *Decision) reached(at, now pod.Timestamp) bool {
	if !at.Reached(now) {
		d.wakeAt(at)
	}
	return at.Reached(now)
}

// Decide returns the pods that a workload wants now.
func Decide(in Input) Decision {
	switch o := in.Workload.(type) {
	case *batchv1.Job:
		return decideJob(in, o)
	case *batchv1.CronJob:
		return decideCronJob(in, o)
	}
	return decideReplicas(in)
}
