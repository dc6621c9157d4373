package workload

import (
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/proof"
)

// Member is a pod of a workload that is there.
type Member struct {
	// Pod is the version that was wanted last. It is wanted again, as the same value, until it is
	// the turn of the pod to change.
	Pod *corev1.Pod
	// Settled says that this version is at work, and that what follows was seen since.
	Settled bool
	// Leaving says that the pod ends since nobody wants it any more.
	Leaving bool
	// Admitted says that the pod has an instance which is not being deleted.
	Admitted bool
	// Stopped says that a user or a shutdown keeps the pod from running.
	Stopped bool
	// Unobserved says that the status is the stored one: the runtime has not been asked yet.
	Unobserved bool
	// CrashLoops says that a container of this version keeps exiting.
	CrashLoops bool
	// Postponed says that a later version is wanted and cannot start yet. Pod is then the version that runs.
	Postponed bool
	// ReadySince is zero for one that is not ready. For InspectedAt, see [proof.Evidence].
	ReadySince, InspectedAt pod.Timestamp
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
	Workload apps.Object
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
	// Disrupts reports whether updating the pod of this name to next would restart a container.
	Disrupts func(next *corev1.Pod) bool
	// Orphan reports whether a pod of this name is running without a record, and whether it has this version.
	Orphan func(*corev1.Pod) (runs, same bool)
}

// Decision is what a workload wants now.
type Decision struct {
	// Pods are all that it wants, in order of their names. What is not among them ends.
	Pods  []*corev1.Pod
	State State
	proof.Waits
	Events []Event
	Status apps.Status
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
