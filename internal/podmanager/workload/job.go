package workload

import (
	"fmt"
	"slices"
	"sort"
	"strconv"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// The exponential back-off of a Job after failed pods.
const (
	retryDelay    = 10 * time.Second
	retryDelayMax = 10 * time.Minute
)

// decideJob returns the pods of a Job. The run is stored so that it is never repeated. A changed template starts a new
// run.
func decideJob(in Input, o *batchv1.Job) Decision {
	d := Decision{State: in.State}
	d.State.ManifestRemovedAt = pod.Timestamp{}
	run, started := in.State.Runs[o.Name]
	if !started || !apiequality.Semantic.DeepEqual(run.Spec.Template, o.Spec.Template) {
		run = Run{Started: in.Now}
		for _, m := range in.OwnedPods {
			run.FirstOrdinal = max(run.FirstOrdinal, ordinalOf(m.Pod)+1)
		}
	}
	if was := run.Spec.Suspend; was != nil && *was {
		run.Started = run.Started.AdvanceTo(in.Now) // the deadline counts from the resumption
	}
	run.Spec = o.Spec
	j := newJob(&in, &d, o, run)
	j.decide()
	d.State.Runs, d.Status = map[string]Run{o.Name: j.run}, j.status()
	return d
}

// job holds the state for reconciling one run of a Job.
type job struct {
	in          *Input
	d           *Decision
	o           *batchv1.Job
	run         Run
	pods        []OwnedPod // of this run, sorted by ordinal
	nextOrdinal int        // ordinal of the next pod

	active, succeeded, failed []OwnedPod
	// terminating are terminating pods that podReplacementPolicy does not allow to replace yet.
	terminating []OwnedPod
}

func newJob(in *Input, d *Decision, o *batchv1.Job, run Run) *job {
	j := &job{in: in, d: d, o: o, run: run, nextOrdinal: run.FirstOrdinal}
	for _, m := range in.OwnedPods {
		if ordinal := ordinalOf(m.Pod); nameOfJob(m.Pod) == o.Name {
			j.nextOrdinal = max(j.nextOrdinal, ordinal+1)
			if ordinal >= run.FirstOrdinal && !m.Terminating {
				j.pods = append(j.pods, m)
			}
			if j.blocksReplacement(m) {
				j.terminating = append(j.terminating, m)
			}
		}
	}
	sort.Slice(j.pods, func(i, k int) bool { return ordinalOf(j.pods[i].Pod) < ordinalOf(j.pods[k].Pod) })
	for _, m := range j.pods {
		switch m.Phase {
		case corev1.PodSucceeded:
			j.succeeded = append(j.succeeded, m)
		case corev1.PodFailed:
			j.failed = append(j.failed, m)
		default:
			if !j.indexOutOfRange(m) {
				j.active = append(j.active, m)
			}
		}
	}
	return j
}

func (j *job) blocksReplacement(m OwnedPod) bool {
	policy := j.o.Spec.PodReplacementPolicy
	return policy != nil && *policy == batchv1.Failed && m.Terminating && m.Phase != corev1.PodSucceeded && m.Phase != corev1.PodFailed
}

// indexOutOfRange reports whether an Indexed Job has shrunk below the index of a pod.
func (j *job) indexOutOfRange(m OwnedPod) bool {
	return j.indexed() && j.completionIndex(m) >= int(*j.o.Spec.Completions)
}

func (j *job) decide() {
	if j.run.Result == nil {
		j.checkFinished()
	}
	switch {
	case j.run.Result != nil:
		j.keepFinished()
	case j.suspended():
		j.keep(slices.Concat(j.succeeded, j.failed))
	default:
		j.scaleActive()
	}
}

// checkFinished sets the result of a run that has completed or failed.
func (j *job) checkFinished() {
	spec := &j.o.Spec
	setResult := func(complete bool, reason, message string) {
		j.run.Result = &Result{Complete: complete, Reason: reason, Message: message, At: j.run.Started.AdvanceTo(j.in.Now)}
		eventType := corev1.EventTypeWarning
		if complete {
			eventType = corev1.EventTypeNormal
		}
		j.d.Events = append(j.d.Events, plan.Event{Type: eventType, Reason: reason, Message: message})
	}
	restarts := int32(0) // of pods with the restart policy OnFailure
	for _, m := range j.active {
		if m.Pod.Spec.RestartPolicy == corev1.RestartPolicyOnFailure {
			restarts += m.Restarts
		}
	}
	limit := int(*spec.BackoffLimit)
	switch {
	case len(j.failed) > limit || int(restarts) >= max(limit, 1):
		setResult(false, batchv1.JobReasonBackoffLimitExceeded, "Job has reached the specified backoff limit")
	case j.isComplete():
		setResult(true, apps.ReasonCompleted, "Job completed")
	case spec.ActiveDeadlineSeconds != nil && !j.suspended():
		at := j.run.Started.Expiry(time.Duration(*spec.ActiveDeadlineSeconds)*time.Second, j.in.Now)
		if j.d.reached(at, j.in.Now) {
			setResult(false, batchv1.JobReasonDeadlineExceeded, "Job was active longer than specified deadline")
		}
	}
}

func (j *job) suspended() bool { return j.o.Spec.Suspend != nil && *j.o.Spec.Suspend }

func (j *job) isComplete() bool {
	if j.o.Spec.Completions == nil { // a work queue Job: one success means that the queue is empty
		return len(j.succeeded) > 0 && len(j.active) == 0
	}
	return len(j.completedIndexes()) >= int(*j.o.Spec.Completions)
}

// completedIndexes returns the distinct completion indexes of the succeeded pods.
func (j *job) completedIndexes() map[int]bool {
	out := map[int]bool{}
	for _, m := range j.succeeded {
		if !j.indexOutOfRange(m) {
			out[j.completionIndex(m)] = true
		}
	}
	return out
}

// completionIndex returns a pod's index in an Indexed Job, and otherwise its unique ordinal.
func (j *job) completionIndex(m OwnedPod) int {
	if j.indexed() {
		index, err := strconv.Atoi(m.Pod.Annotations[batchv1.JobCompletionIndexAnnotation])
		if err == nil {
			return index
		}
	}
	return ordinalOf(m.Pod)
}

func (j *job) indexed() bool {
	return j.o.Spec.CompletionMode != nil && *j.o.Spec.CompletionMode == batchv1.IndexedCompletion
}

// keepFinished keeps the pods of a finished run for their logs. They are deleted once ttlSecondsAfterFinished has
// expired and the result is stored.
func (j *job) keepFinished() {
	if ttl := j.o.Spec.TTLSecondsAfterFinished; ttl != nil {
		at := j.run.Result.At.Expiry(time.Duration(*ttl)*time.Second, j.in.Now)
		stored := j.in.StatePersisted && j.in.State.Runs[j.o.Name].Result != nil
		if stored && at.Until(j.in.Now) == 0 {
			return
		}
		j.d.wakeAt(at)
	}
	j.keep(slices.Concat(j.succeeded, j.failed))
	for _, m := range j.active {
		if admitted := m.Phase != ""; admitted && !j.run.Result.Complete { // see [State.Failure]
			j.d.Pods = append(j.d.Pods, m.Pod)
		}
	}
}

// Failure returns the result of the failed run that a pod belongs to, or nil. Such a pod stays in
// [Decision.Pods] for its logs, so the caller has to terminate it.
func (s *State) Failure(p *corev1.Pod) *Result {
	if result := s.Runs[nameOfJob(p)].Result; result != nil && !result.Complete {
		return result
	}
	return nil
}

func (j *job) keep(list []OwnedPod) {
	for _, m := range list {
		j.d.Pods = append(j.d.Pods, m.Pod)
	}
}

// scaleActive creates or deletes active pods to match the parallelism and the remaining completions.
func (j *job) scaleActive() {
	desired := min(int(*j.o.Spec.Parallelism), apps.PodsMax) // a stored run of a CronJob may predate the limit
	switch done := len(j.succeeded); {
	case j.o.Spec.Completions != nil:
		desired = min(desired, int(*j.o.Spec.Completions)-len(j.completedIndexes()))
	case done > 0:
		desired = min(desired, len(j.active))
	}
	j.keep(slices.Concat(j.succeeded, j.failed, j.active[:min(desired, len(j.active))]))
	busy := slices.Concat(j.active, j.terminating)
	if len(busy) >= desired || !j.backoffExpired() {
		return
	}
	taken := j.completedIndexes()
	for _, m := range busy {
		taken[j.completionIndex(m)] = true
	}
	t := j.in.template(j.o, &j.run.Spec.Template)
	for range desired - len(busy) {
		p := t.pod(j.nextOrdinal)
		if j.indexed() {
			index := 0
			for taken[index] {
				index++
			}
			taken[index] = true
			setIndex(p, j.o.Name, index)
		}
		j.nextOrdinal++
		j.d.Pods = append(j.d.Pods, p)
	}
}

// lastFinishTime returns when the last of the pods terminated, or zero.
func lastFinishTime(pods []OwnedPod) (last pod.Timestamp) {
	for _, m := range pods {
		if last.IsZero() || last.Before(m.FinishedAt) {
			last = m.FinishedAt
		}
	}
	return last
}

// backoffExpired reports whether a failed pod may be replaced. A success resets the back-off.
func (j *job) backoffExpired() bool {
	success := lastFinishTime(j.succeeded)
	failed := slices.DeleteFunc(slices.Clone(j.failed), func(m OwnedPod) bool { return !success.IsZero() && m.FinishedAt.Before(success) })
	last := lastFinishTime(failed)
	if last.IsZero() {
		return true
	}
	delay := backoff.Delay(len(failed), retryDelay, retryDelayMax)
	return j.d.reached(last.Add(delay), j.in.Now)
}

// setJobLabels adds the labels that Kubernetes sets on a Job's pods.
func setJobLabels(p *corev1.Pod, o *batchv1.Job) {
	for _, label := range []string{batchv1.JobNameLabel, "job-name"} {
		p.Labels[label] = o.Name
	}
	for _, label := range []string{batchv1.ControllerUidLabel, "controller-uid"} {
		p.Labels[label] = string(apps.KeyOf(o).UID())
	}
}

func nameOfJob(p *corev1.Pod) string { return p.Labels[batchv1.JobNameLabel] }

// setIndex exposes the completion index to a pod of an Indexed Job.
func setIndex(p *corev1.Pod, job string, index int) {
	text := strconv.Itoa(index)
	p.Annotations[batchv1.JobCompletionIndexAnnotation], p.Labels[batchv1.JobCompletionIndexAnnotation] = text, text
	p.Spec.Hostname = fmt.Sprintf("%s-%d", job, index)
	for c := range pod.Containers(&p.Spec) {
		c.Env = append(slices.Clone(c.Env), corev1.EnvVar{Name: "JOB_COMPLETION_INDEX", Value: text})
	}
}
