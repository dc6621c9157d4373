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
	// Pod is the version of the pod that was last desired. Decisions return the same pointer until the rollout reaches the pod.
	Pod *corev1.Pod
	// RunsCurrentSpec means that all containers run the version in Pod, and that the fields below were observed after the containers
	// got that version.
	RunsCurrentSpec bool
	// Terminating means that the pod is terminating because it is no longer desired.
	Terminating bool
	// Stopping means that an old container of the pod, or the pod's predecessor, has yet to exit. No deadline runs meanwhile.
	Stopping bool
	// Admitted means that the pod has a worker and is not being deleted.
	Admitted bool
	// AwaitsAdmission means that the pod has no worker yet, and only needs to be admitted to get a worker.
	AwaitsAdmission bool
	// Stopped means that a user or a shutdown keeps the pod from running.
	Stopped bool
	// StoppedByUser is narrower: `nodelet stop` or an annotation keeps the pod from running. As after scaling to zero and back, such a
	// pod must start with the version that is in force by then, because the user may have withdrawn its old version.
	StoppedByUser bool
	// Evicted means that an eviction keeps the pod from running. Its revision neither fails nor passes meanwhile.
	Evicted bool
	// HasSinglePodClaim means that the pod can write to a ReadWriteOncePod claim.
	HasSinglePodClaim bool
	// SidecarsUpdating means that a SidecarSet has taken the pod down for a cold upgrade, or is about to.
	SidecarsUpdating bool
	// Postponed means that a later version of the pod is desired but cannot start yet. Pod is then the version that still runs.
	// This is not the state [revision.Postponed], in which a pod was down.
	Postponed bool
	// ReadySince is when the pod became ready. It is zero for a pod that is not ready.
	ReadySince pod.Timestamp
	Listening  apps.Listening
	// StartLatency is how long the runtime took to start the pod's slowest container.
	StartLatency time.Duration
	// PassedEarly means that the pod's readiness rests on an early pass of a probe. The pod gets traffic, but is not available.
	PassedEarly bool
	// Phase is the phase that the pod's worker has reported, or "" before the first report. Created is when the agent first accepted
	// the pod. FinishedAt is when a pod in the phase PodSucceeded or PodFailed terminated.
	Phase               corev1.PodPhase
	Created, FinishedAt pod.Timestamp
	// Interrupted means that a drain or a shutdown is the reason why the pod has failed.
	Interrupted bool
	// HasBegun means that a container other than a sidecar has been created, so the pod may have done some of its work.
	HasBegun bool
	// AwaitsVolume means that the last attempt to set up the pod's volumes has failed, as it does while a disk is missing.
	// VolumesUntried means that no such attempt has ended yet, as just after a boot.
	AwaitsVolume, VolumesUntried bool
	// Working means that a container other than a sidecar is running or has succeeded.
	Working bool
	// Restarts is the sum of the restart counts of the pod's containers.
	Restarts int32

	// The following fields are passed to package revision, which judges the pod's revision by them. They are set while a worker runs
	// the version in Pod. Sets is also set for a pod that awaits admission.
	//
	// Containers has the state of the containers from the workload's template. Sidecars has the state of the injected containers
	// that are judged together with the workload. Sets names the SidecarSets in the pod.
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
	// OwnedPods are the existing pods of the workload, by name.
	OwnedPods map[string]OwnedPod
	// State is the state that the previous decision returned. StatePersisted is false while saves of workload states fail.
	State          State
	StatePersisted bool
	// Node is matched against a DaemonSet's scheduling constraints.
	Node *corev1.Node
	Now  pod.Timestamp
	// PodNameSuffix follows the name of the workload in the names of its pods. See [PodNameSuffixes].
	PodNameSuffix string
	// Values identifies the ConfigMap and Secret values that the manifest's template would read if a pod started now.
	Values pod.Inputs
	Hooks  Hooks
	// HasUpgradeHooks means that the workload's manifest has a Job or a Pod that runs at upgrades. HookImages has the image, by
	// name, with which those hooks have succeeded for the install or the latest upgrade.
	HasUpgradeHooks bool
	HookImages      map[string]pod.Inputs
	// HookBuilds is set for a hook, and for a workload that keeps its builds. It has the builds that the workloads in the same manifest
	// declare for their followed tags. A hook's pods get these builds by name, because the tag on the node refers to a build that has
	// already worked, not to the new build.
	HookBuilds tags.State
	// Neighbours describes the pods of the other workloads in a pod's manifest file. SetVersion identifies the desired revision of a
	// SidecarSet. Both functions are only passed on to package revision.
	Neighbours func(of types.NamespacedName) revision.Neighbours
	SetVersion func(name string) string
	// ConfigHash hashes the values that a container would get from ConfigMaps and Secrets now.
	ConfigHash pod.ConfigHashFunc
	// LoadZone returns the named time zone, or nil if the time zone cannot be read yet.
	LoadZone func(name string) *time.Location
	// CannotSurge returns why a surge pod cannot run next to the given number of replicas, or "".
	CannotSurge func(surge *corev1.Pod, replicas int) string
	// HasTargetPort reports whether a Service would send traffic to a pod.
	HasTargetPort func(*corev1.Pod) bool
	// RestartsContainers reports whether updating the existing pod with next's name to next would restart a container.
	RestartsContainers func(next *corev1.Pod) bool
	// OtherWriter says how a hook or a Job of the release writes to a claim, or returns "". newImages are the release's images that can
	// write to the claim.
	OtherWriter func(claim string, newImages []string) string
	// ClaimContent is the answer of the check that the last decision has asked for, if that check has just ended.
	ClaimContent revision.ClaimContent
	// RestoredClaim names a claim that the template can write to, and that was restored before its application was installed.
	RestoredClaim string
	// RuntimeListed means that all running pods are known.
	RuntimeListed bool
	// RunsAsOrphan looks for a pod with the given pod's name that is running although the agent has no stored state for it. runs
	// means that there is such a pod, and same means that it runs the given version.
	RunsAsOrphan func(*corev1.Pod) (runs, same bool)
}

// Decision is the result of reconciling a workload.
type Decision struct {
	// Pods are the desired pods. All other pods are deleted.
	Pods []*corev1.Pod
	// FirstReplica is the pod from which a command Job is copied. It is nil for a Job or a CronJob.
	FirstReplica *corev1.Pod
	State        State
	minready.Requeue
	Events []plan.Event
	Status apps.Status
	// Evidence is [revision.Result.Evidence].
	Evidence revision.Evidence
	// WaitingVersion identifies the manifest's version of the workload while that version waits for a Helm hook or, if the workload
	// is a hook, for a rollout. Otherwise it is "". hooks.go defines what a version is.
	WaitingVersion string
	// HookIsSlow means that the workload is a Helm hook whose run has crashed, or is still active after a minute.
	HookIsSlow bool
	// HookMayNeedWorkload means that the workload waits for a pre-install hook that may in turn be waiting for this workload.
	// The message of Status then ends with [PostInstallAdvice].
	HookMayNeedWorkload bool
	// ClaimTask must end before the desired pod starts. It is zero if there is none.
	ClaimTask ClaimTask
	// IsStalled becomes [Progress.IsStalled].
	IsStalled bool
	// Paused means that the strategy updates no existing pod.
	Paused        bool
	Disruption    Disruption
	ListenerCheck apps.ListenerCheck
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
		if in.State.Command != nil {
			return decideCommand(in, object)
		}
		out = decideJob(in, object)
	case *batchv1.CronJob:
		out = decideCronJob(in, object)
	default:
		out = decideReplicas(in)
	}
	out.State.ManifestRemovedAt = pod.Timestamp{}
	out.Status.Restart = in.State.Restart
	if out.WaitingVersion != "" {
		out.describeHook(in.Hooks)
	}
	return out
}
