package workload

import (
	"maps"
	"reflect"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/minready"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// OwnedPod is an existing pod of a workload.
type OwnedPod struct {
	revision.View
	// Pod is the last desired version. Decisions return the same pointer until the rollout reaches the pod.
	Pod *corev1.Pod
	// RunsCurrentSpec means that all containers run this version, and that the fields below were observed since.
	RunsCurrentSpec bool
	// Terminating means that the pod is terminating because it is no longer desired.
	Terminating bool
	// Admitted means that the pod has a worker and is not being deleted.
	Admitted bool
	// AwaitsAdmission means that nothing but admission keeps the pod from getting a worker.
	AwaitsAdmission bool
	// Stopped means that a user or a shutdown keeps the pod from running.
	Stopped bool
	// SidecarsUpdating means that a SidecarSet has taken the pod down for a cold upgrade, or is about to.
	SidecarsUpdating bool
	// Postponed means that a later version is desired and cannot start yet. Pod is then the version that runs.
	Postponed bool
	// ReadySince is zero for a pod that is not ready.
	ReadySince pod.Timestamp
	// StartLatency is how long the runtime took to start its slowest container.
	StartLatency time.Duration
	// Phase is PodSucceeded or PodFailed for a pod that terminated, at FinishedAt.
	Phase               corev1.PodPhase
	Created, FinishedAt pod.Timestamp
	// Interrupted means that a drain or a shutdown is the reason why the pod has failed.
	Interrupted bool
	// Working means that a container other than a sidecar is running or has succeeded.
	Working bool
	// Restarts is the sum of its containers' restart counts.
	Restarts int32

	// These are the fields of [revision.Pod]. They are zero unless a worker runs this version.
	Containers, Sidecars []revision.Container
	Sets                 []string
}

// SamePods reports whether a decision would be the same for two sets of pods.
func SamePods(a, b map[string]OwnedPod) bool {
	return maps.EqualFunc(a, b, func(x, y OwnedPod) bool { return x.Pod == y.Pod && reflect.DeepEqual(x, y) })
}

func (p *OwnedPod) ready() bool { return !p.ReadySince.IsZero() }

func (p *OwnedPod) finished() bool {
	return p.Phase == corev1.PodSucceeded || p.Phase == corev1.PodFailed
}

// Input is the desired and observed state of one workload.
type Input struct {
	Workload apps.Object
	// OwnedPods are its pods, by name.
	OwnedPods map[string]OwnedPod
	// State is that of the previous decision. StatePersisted is false while saves of workload states fail.
	State          State
	StatePersisted bool
	// Node is matched against a DaemonSet's scheduling constraints.
	Node *corev1.Node
	Now  pod.Timestamp
	// PodNameSuffix follows the name of the workload in the names of its pods. See [PodNameSuffixes].
	PodNameSuffix string
	// Values are those that the declared template reads today.
	Values pod.Inputs
	Hooks  Hooks
	// HookBuilds are the builds that the workloads of a hook's manifest declare. The tag on the node has a proven one.
	HookBuilds tags.State
	// These are the fields of [revision.Input].
	Neighbours func(of types.NamespacedName) revision.Neighbours
	SetVersion func(name string) string
	// ConfigHash hashes the values that a container would get from ConfigMaps and Secrets now.
	ConfigHash pod.ConfigHashFunc
	// LoadZone returns a time zone, or nil if that is not available yet.
	LoadZone func(name string) *time.Location
	// CannotSurge returns why a surge pod cannot run next to the given number of replicas, or "".
	CannotSurge func(surge *corev1.Pod, replicas int) string
	// RestartsContainers reports whether updating the pod of this name to next would restart a container.
	RestartsContainers func(next *corev1.Pod) bool
	// RunsAsOrphan reports whether a pod of this name is running without stored state, and whether it has this version.
	RunsAsOrphan func(*corev1.Pod) (runs, same bool)
}

// Decision is the result of reconciling a workload.
type Decision struct {
	// Pods are the desired pods. All other pods are deleted.
	Pods  []*corev1.Pod
	State State
	minready.Requeue
	Events []plan.Event
	Status apps.Status
	// Failed means that the declared revision has failed in this reconcile.
	Failed bool
	// WaitingVersion identifies the declared version while it waits for a Helm hook.
	WaitingVersion string
	// HookIsSlow means that the run of a hook has crashed, or has lasted for a minute.
	HookIsSlow bool
	// HookMayNeedWorkload means that the workload waits for a pre-install hook that may in turn be waiting for this workload.
	// The message of Status then ends with [PostInstallAdvice].
	HookMayNeedWorkload bool
	// Paused means that the strategy updates no existing pod.
	Paused     bool
	Disruption Disruption
}

func (d *Decision) wakeAt(at pod.Timestamp) { d.WakeAt = pod.Earliest(d.WakeAt, at) }

func (d *Decision) recordEvent(eventType, reason, message string) {
	d.Events = append(d.Events, plan.Event{Type: eventType, Reason: reason, Message: message})
}

// reached reports whether a deadline has passed, and otherwise schedules a reconcile for it.
func (d *Decision) reached(at, now pod.Timestamp) bool {
	if at.Reached(now) {
		return true
	}
	d.wakeAt(at)
	return false
}

// Decide returns the desired pods of a workload.
func Decide(in Input) (out Decision) {
	in.State = in.State.AdjustedForClockSteps(in.Now)
	switch object := in.Workload.(type) {
	case *batchv1.Job:
		out = decideJob(in, object)
	case *batchv1.CronJob:
		out = decideCronJob(in, object)
	default:
		out = decideReplicas(in)
	}
	out.State.ManifestRemovedAt = pod.Timestamp{}
	if out.WaitingVersion != "" {
		out.describeHook(in.Hooks)
	}
	return out
}
