package workload

import (
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// Progress is the published state of a workload.
type Progress struct {
	Key    apps.Key
	Source string
	Object apps.Object
	// Status and State are the result of the last reconcile.
	Status    apps.Status
	State     State
	OwnedPods map[string]OwnedPod
	// IsStalled means that an update is unfinished, and that no deadline, stop, copy or pause will decide it. Only a pod that becomes ready
	// by itself can advance the update.
	IsStalled bool
	// HookMayNeedWorkload means that the workload waits for a pre-install hook that may in turn be waiting for this workload.
	HookMayNeedWorkload bool
	// AwaitsListeners means that a release is under way, and that the good revision has listened on a target port. The sockets of the
	// pods are then read from the moment when they start.
	AwaitsListeners bool
}

// IsFailedJob reports whether the workload is a Job whose own run has failed.
func (p *Progress) IsFailedJob() bool {
	return p.Key.Kind == "Job" && p.Status.Reason != apps.ReasonHookFailed && apps.RolloutPhase(p.Key.Kind, &p.Status) == apps.RolloutFailed
}

// IsFailedHook reports whether the workload is a Helm hook whose own run has failed.
func (p *Progress) IsFailedHook() bool {
	return p.IsFailedJob() && apis.IsHook(p.Object.GetAnnotations())
}

// CanRunAgain reports whether a restart request starts a new run of a Job. It does so for a failed hook, and for a Job whose success
// is known only from a backup.
func (p *Progress) CanRunAgain() bool {
	return p.IsFailedHook() || p.State.Runs[p.Key.Name].IsRestored && !apps.IsSkippedHook(p.Object)
}

// HasRelease reports whether a pod, as its worker has reported it, has the version that the manifest declares. Whatever any other pod
// does says nothing about this release.
func (p *Progress) HasRelease(reported *corev1.Pod) bool {
	if p.Status.Hook != (apps.Key{}) || p.Status.Reason == apps.ReasonWaitingForRollout {
		return false
	}
	if job, isJob := p.Object.(*batchv1.Job); isJob {
		run := p.State.Runs[job.Name]
		return ordinalOf(reported) >= run.FirstOrdinal && !p.State.IsFinishingHook(job)
	}
	return hashLabel(p.Key.Kind, reported.Labels) == p.Status.Revision && !p.OwnedPods[reported.Name].Stopping
}

// Replicas returns the pod counts that the Kubernetes API reports. The counts include the surge pod and omit terminating pods.
// Unlike in Status, a ready pod counts as updated only once its containers run the desired revision. The reason is that the old
// container is still ready during an in-place update, so kubectl would consider the rollout complete.
//
// Replicas hashes every pod. It is therefore called by the readers of the status, and not on the sync loop.
func (p *Progress) Replicas() (status appsv1.DeploymentStatus) {
	for _, owned := range p.OwnedPods {
		if owned.Terminating {
			continue
		}
		status.Replicas++
		if p.countsAsUpdated(owned) {
			status.UpdatedReplicas++
		}
		if owned.ready() {
			status.ReadyReplicas++
		}
	}
	status.AvailableReplicas = min(int32(p.Status.Available), status.ReadyReplicas)
	return status
}

func (p *Progress) countsAsUpdated(owned OwnedPod) bool {
	if owned.ready() && !owned.RunsCurrentSpec {
		return false // the pod is ready only because its old containers still run
	}
	declared := p.State.Rollout.Declared
	return declared != "" && apps.RevisionOf(owned.Pod) == declared
}

// MinAvailable returns how many pods a Deployment needs for its Available condition.
func MinAvailable(deployment *appsv1.Deployment) int {
	s := deploymentStrategy(deployment)
	if s.recreate {
		return s.replicas
	}
	return s.replicas - s.maxUnavailable
}

// RunStatus returns the status of one Job of a CronJob, and how many of its pods are ready.
func RunStatus(object *batchv1.Job, run Run, ownedPods map[string]OwnedPod) (status apps.Status, ready int32) {
	j := newJob(&Input{OwnedPods: ownedPods}, nil, object, run)
	for _, owned := range j.active {
		if owned.ready() {
			ready++
		}
	}
	return j.status(), ready
}
