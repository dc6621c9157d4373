package workload

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/pod"
)

// The exponential back-off of a Job after failed pods.
const (
	retryDelay    = 10 * time.Second
	retryDelayMax = 10 * time.Minute
)

// decideJob returns the pods of a Job. The run is stored so that it is never repeated. A changed template starts a new run. If
// the Job is a Helm hook, a new release also starts a new run.
func decideJob(in Input, object *batchv1.Job) Decision {
	if in.Hooks.IsHook && apps.IsSkippedHook(object) {
		return decideSkippedHook(in, object)
	}
	out := Decision{State: in.State}
	out.skipOnRestoredClaim(&in, object)
	run, started := in.State.Runs[object.Name]
	continues := started && in.continues(&run, object)
	switch waits := out.awaitsHook(&in, continues); {
	case waits && !started:
		out.Status = newJob(&in, &out, object, run).status()
		return out
	case waits: // the previous run continues while the new version waits
		object = jobOfRun(object, run)
	case !continues:
		run = Run{Started: in.Now, Release: apps.HookRelease(object)}
		// The ordinals of the new run follow the ordinals of the existing pods, which distinguishes its pods from the pods of earlier
		// runs.
		for _, owned := range in.OwnedPods {
			run.FirstOrdinal = max(run.FirstOrdinal, ordinalOf(owned.Pod)+1)
		}
	default:
		out.adoptRestored(&in, object, &run)
	}
	if wasSuspended := isTrue(run.Spec.Suspend); wasSuspended {
		run.Started = run.Started.AdvanceTo(in.Now) // the deadline counts from the resumption
	}
	run.Spec = object.Spec
	if out.WaitingVersion == "" {
		run.Waiting = in.Hooks.retryToken()
	}
	j := newJob(&in, &out, object, run)
	j.awaitOldPods(in.hasOldPods(map[string]Run{object.Name: run}))
	j.decide()
	out.State.Runs = map[string]Run{object.Name: j.run}
	out.Status = j.statusWithAdvice()
	if in.Hooks.IsHook && out.WaitingVersion == "" {
		j.describeHookRun()
	}
	return out
}

// continues reports whether the last run of a Job stays its current run, so that no new run starts.
func (in *Input) continues(run *Run, object *batchv1.Job) bool {
	// A hook that still runs for an earlier release may finish, because a migration must not be cut short.
	isActive := run.Result == nil && run.hasTemplate(&object.Spec.Template)
	isRestarted := run.IsRestored && in.State.Restart != "" // a restored state begins without a token
	return (isActive || run.isFor(object)) && !in.Hooks.retries(run, object) && !isRestarted
}

// jobOfRun returns a Job with the spec of one of its runs.
func jobOfRun(object *batchv1.Job, run Run) *batchv1.Job {
	return &batchv1.Job{TypeMeta: object.TypeMeta, ObjectMeta: object.ObjectMeta, Spec: run.Spec}
}

// job holds the state for reconciling one run of a Job.
type job struct {
	in          *Input
	out         *Decision
	object      *batchv1.Job
	run         Run
	pods        []OwnedPod // of this run, sorted by ordinal
	nextOrdinal int        // ordinal of the next pod

	active, succeeded, failed []OwnedPod
	// terminating are the terminating pods that must not be replaced yet, because of the podReplacementPolicy.
	terminating []OwnedPod
}

func newJob(in *Input, out *Decision, object *batchv1.Job, run Run) *job {
	j := &job{in: in, out: out, object: object, run: run, nextOrdinal: run.FirstOrdinal}
	for _, owned := range in.OwnedPods {
		if nameOfJob(owned.Pod) != object.Name {
			continue // the pod belongs to another Job of the same CronJob
		}
		ordinal := ordinalOf(owned.Pod)
		j.nextOrdinal = max(j.nextOrdinal, ordinal+1)
		isDeleted := owned.Terminating || j.replacesInterrupted(owned)
		if ordinal >= run.FirstOrdinal && !isDeleted {
			j.pods = append(j.pods, owned)
		}
		if j.blocksReplacement(owned) {
			j.terminating = append(j.terminating, owned)
		}
	}
	slices.SortFunc(j.pods, compareOrdinals)
	for _, owned := range j.pods {
		switch owned.Phase {
		case corev1.PodSucceeded:
			j.succeeded = append(j.succeeded, owned)
		case corev1.PodFailed:
			j.failed = append(j.failed, owned)
		default:
			if !j.indexOutOfRange(owned) {
				j.active = append(j.active, owned)
			}
		}
	}
	return j
}

// replacesInterrupted reports whether a pod is deleted because it was interrupted. Like any deleted pod, it is then replaced without
// counting as a failure. With backoffLimit 0 the work may not be safe to repeat, so a pod that has begun fails the run instead.
func (j *job) replacesInterrupted(owned OwnedPod) bool {
	if !owned.Interrupted || j.run.Result != nil {
		return false
	}
	return *j.object.Spec.BackoffLimit > 0 || !owned.HasBegun
}

// blocksReplacement reports whether a terminating pod must finish before another takes its place.
func (j *job) blocksReplacement(owned OwnedPod) bool {
	policy := j.object.Spec.PodReplacementPolicy
	replacesOnlyFailed := policy != nil && *policy == batchv1.Failed
	return replacesOnlyFailed && owned.Terminating && !owned.finished()
}

// indexOutOfRange reports whether an Indexed Job has shrunk below the index of a pod.
func (j *job) indexOutOfRange(owned OwnedPod) bool {
	return j.indexed() && j.completionIndex(owned) >= int(*j.object.Spec.Completions)
}

// hasOldPods reports whether a pod that belongs to none of the active runs has yet to stop.
func (in *Input) hasOldPods(runs map[string]Run) bool {
	for _, owned := range in.OwnedPods {
		run, found := runs[nameOfJob(owned.Pod)]
		isActive := found && run.Result == nil && ordinalOf(owned.Pod) >= run.FirstOrdinal
		if !isActive && !owned.finished() {
			return true
		}
	}
	return false
}

// awaitOldPods delays a run that has no pods yet while old pods are stopping, because both may use the same data. The run's deadline
// counts from the end of the wait.
func (j *job) awaitOldPods(stopping bool) {
	waits := stopping && j.run.Result == nil && len(j.pods) == 0
	if j.run.AwaitsOldPods && !waits {
		j.run.Started = j.run.Started.AdvanceTo(j.in.Now)
	}
	j.run.AwaitsOldPods = waits
}

func (j *job) decide() {
	if j.run.AwaitsOldPods {
		return
	}
	if j.run.Result == nil {
		j.checkFinished()
	}
	switch {
	case j.run.Result != nil:
		j.keepFinished()
	case j.suspended():
		j.keep(slices.Concat(j.succeeded, j.failed)) // suspending deletes the active pods
	default:
		j.scaleActive()
	}
}

// checkFinished records the result of a run that has completed or failed. As in the Job controller, the back-off limit
// takes precedence over completion.
func (j *job) checkFinished() {
	switch {
	case j.failedOnlyByInterruption():
		j.finish(Result{Reason: apps.ReasonInterrupted, Message: "A drain or a shutdown stopped the Job, and backoffLimit 0 allows no retry"})
	case j.pastBackoffLimit():
		j.finish(Result{Reason: batchv1.JobReasonBackoffLimitExceeded, Message: "Job has reached the specified backoff limit"})
	case j.isComplete():
		j.finish(Result{Complete: true, Reason: apps.ReasonCompleted, Message: "Job completed"})
	case j.pastActiveDeadline():
		j.finish(Result{Reason: batchv1.JobReasonDeadlineExceeded, Message: "Job was active longer than specified deadline"})
	}
}

func (j *job) finish(result Result) {
	result.At = j.run.Started.AdvanceTo(j.in.Now)
	j.run.Result = &result
	eventType := corev1.EventTypeWarning
	if result.Complete {
		eventType = corev1.EventTypeNormal
	}
	j.out.recordEvent(eventType, result.Reason, result.Message)
}

// failedOnlyByInterruption reports whether pods have failed, and none of them by its own fault. An interrupted pod counts as failed
// only with backoffLimit 0; see replacesInterrupted.
func (j *job) failedOnlyByInterruption() bool {
	return len(j.failed) > 0 && !slices.ContainsFunc(j.failed, func(owned OwnedPod) bool { return !owned.Interrupted })
}

// pastBackoffLimit reports whether too many pods have failed. With the restart policy OnFailure a pod does not fail, so
// the restarts of its containers count instead.
func (j *job) pastBackoffLimit() bool {
	restarts := 0
	for _, owned := range j.active {
		if owned.Pod.Spec.RestartPolicy == corev1.RestartPolicyOnFailure {
			restarts += int(owned.Restarts)
		}
	}
	limit := int(*j.object.Spec.BackoffLimit)
	return len(j.failed) > limit || restarts >= max(limit, 1)
}

// pastActiveDeadline reports whether activeDeadlineSeconds have passed, and otherwise schedules a reconcile for then.
func (j *job) pastActiveDeadline() bool {
	limit := j.object.Spec.ActiveDeadlineSeconds
	if limit == nil || j.suspended() {
		return false
	}
	deadline := j.run.Started.Expiry(time.Duration(*limit)*time.Second, j.in.Now)
	return j.out.reached(deadline, j.in.Now)
}

func (j *job) suspended() bool { return isTrue(j.object.Spec.Suspend) }

func isTrue(optional *bool) bool { return optional != nil && *optional }

func (j *job) isComplete() bool {
	if j.object.Spec.Completions == nil { // a work queue Job: one success means that the queue is empty
		return len(j.succeeded) > 0 && len(j.active) == 0
	}
	return len(j.completedIndexes()) >= int(*j.object.Spec.Completions)
}

// completedIndexes returns the distinct completion indexes of the succeeded pods.
func (j *job) completedIndexes() map[int]bool {
	out := map[int]bool{}
	for _, owned := range j.succeeded {
		if !j.indexOutOfRange(owned) {
			out[j.completionIndex(owned)] = true
		}
	}
	return out
}

// completionIndex returns a pod's index in an Indexed Job, and otherwise its unique ordinal.
func (j *job) completionIndex(owned OwnedPod) int {
	if j.indexed() {
		index, err := strconv.Atoi(owned.Pod.Annotations[batchv1.JobCompletionIndexAnnotation])
		if err == nil {
			return index
		}
	}
	return ordinalOf(owned.Pod)
}

func (j *job) indexed() bool {
	return j.object.Spec.CompletionMode != nil && *j.object.Spec.CompletionMode == batchv1.IndexedCompletion
}

// keepFinished keeps the pods of a finished run for their logs. They are deleted once ttlSecondsAfterFinished has
// expired and the result is stored.
func (j *job) keepFinished() {
	if ttl := j.object.Spec.TTLSecondsAfterFinished; ttl != nil {
		at := j.run.Result.At.Expiry(time.Duration(*ttl)*time.Second, j.in.Now)
		// Without the pods and the stored result, a restarted agent would run the Job again.
		stored := j.in.StatePersisted && j.in.State.Runs[j.object.Name].Result != nil
		if stored && at.Until(j.in.Now) == 0 {
			return
		}
		if j.in.StatePersisted { // while saves fail, the pods stay even after the TTL; the next successful save causes a decision
			j.out.wakeAt(at)
		}
	}
	j.keep(slices.Concat(j.succeeded, j.failed))
	for _, owned := range j.active {
		if admitted := owned.Phase != ""; admitted && !j.run.Result.Complete { // see [State.Failure]
			j.out.Pods = append(j.out.Pods, owned.Pod)
		}
	}
}

// Failure returns the result of a pod's run if that run has failed, and otherwise nil. The pods of a failed run stay in
// [Decision.Pods] so that their logs are kept. The caller must therefore stop such a pod if it is still running.
func (s *State) Failure(p *corev1.Pod) *Result {
	if result := s.Runs[nameOfJob(p)].Result; result != nil && !result.Complete {
		return result
	}
	return nil
}

func (j *job) keep(list []OwnedPod) {
	for _, owned := range list {
		j.out.Pods = append(j.out.Pods, owned.Pod)
	}
}

// desiredActive returns how many pods should run, given the parallelism and the remaining completions.
func (j *job) desiredActive() int {
	parallelism := min(int(*j.object.Spec.Parallelism), apps.PodsMax) // a stored run of a CronJob may predate the limit
	if completions := j.object.Spec.Completions; completions != nil {
		return min(parallelism, int(*completions)-len(j.completedIndexes()))
	}
	if len(j.succeeded) > 0 {
		return min(parallelism, len(j.active)) // the work queue is empty: active pods finish, but none starts
	}
	return parallelism
}

// scaleActive creates or deletes active pods to match desiredActive.
func (j *job) scaleActive() {
	desired := j.desiredActive()
	j.keep(slices.Concat(j.succeeded, j.failed, j.active[:min(desired, len(j.active))]))
	busy := slices.Concat(j.active, j.terminating)
	if len(busy) >= desired || !j.backoffExpired() {
		return
	}
	taken := j.completedIndexes()
	for _, owned := range busy {
		taken[j.completionIndex(owned)] = true
	}
	t := j.in.template(j.object, (&State{Followed: j.in.HookBuilds}).withFollowedBuilds(&j.run.Spec.Template))
	for range desired - len(busy) {
		p := t.pod(j.nextOrdinal)
		if j.indexed() {
			index := 0
			for taken[index] {
				index++
			}
			taken[index] = true
			setIndex(p, j.object.Name, index)
		}
		j.nextOrdinal++
		j.out.Pods = append(j.out.Pods, p)
	}
}

// lastFinishTime returns when the last of the pods terminated, or zero.
func lastFinishTime(pods []OwnedPod) (last pod.Timestamp) {
	for _, owned := range pods {
		if last.IsZero() || last.Before(owned.FinishedAt) {
			last = owned.FinishedAt
		}
	}
	return last
}

// backoffExpired reports whether a failed pod may be replaced, and otherwise schedules a reconcile for that time. A
// success resets the back-off.
func (j *job) backoffExpired() bool {
	lastSuccess := lastFinishTime(j.succeeded)
	precedesSuccess := func(owned OwnedPod) bool { return !lastSuccess.IsZero() && owned.FinishedAt.Before(lastSuccess) }
	failed := slices.DeleteFunc(slices.Clone(j.failed), precedesSuccess)
	lastFailure := lastFinishTime(failed)
	if lastFailure.IsZero() {
		return true
	}
	delay := backoff.Delay(len(failed), retryDelay, retryDelayMax)
	return j.out.reached(lastFailure.Add(delay), j.in.Now)
}

// setJobLabels adds the labels that Kubernetes sets on a Job's pods.
func setJobLabels(p *corev1.Pod, object *batchv1.Job) {
	for _, label := range []string{batchv1.JobNameLabel, "job-name"} {
		p.Labels[label] = object.Name
	}
	for _, label := range []string{batchv1.ControllerUidLabel, "controller-uid"} {
		p.Labels[label] = string(apps.KeyOf(object).UID())
	}
}

func nameOfJob(p *corev1.Pod) string { return p.Labels[batchv1.JobNameLabel] }

// setIndex exposes the completion index to a pod of an Indexed Job.
func setIndex(p *corev1.Pod, jobName string, index int) {
	text := strconv.Itoa(index)
	p.Annotations[batchv1.JobCompletionIndexAnnotation] = text
	p.Labels[batchv1.JobCompletionIndexAnnotation] = text
	p.Spec.Hostname = fmt.Sprintf("%s-%d", jobName, index)
	for c := range pod.Containers(&p.Spec) {
		c.Env = append(slices.Clone(c.Env), corev1.EnvVar{Name: "JOB_COMPLETION_INDEX", Value: text})
	}
}
