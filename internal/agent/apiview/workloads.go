package apiview

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1api "k8s.io/kubernetes/pkg/apis/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
)

// addWorkload adds a workload with its status. The pod manager reconciles each spec synchronously, so
// observedGeneration always equals generation.
func (p *projection) addWorkload(w workload.Progress) {
	o := withDefaults(w.Object)
	o.SetUID(apps.KeyOf(o).UID())
	latest := pod.EarliestTime(p.Now, w.State.FirstSeen)
	for _, m := range w.OwnedPods {
		latest = pod.EarliestTime(latest, m.Created.Wall)
	}
	p.setCreated(o, latest)
	m := p.historyOf(o.GetUID())
	if spec := reflect.ValueOf(w.Object).Elem().FieldByName("Spec").Addr().Interface(); !reflect.DeepEqual(spec, m.spec) {
		m.spec, m.generation = spec, m.generation+1
	}
	o.SetGeneration(m.generation)
	p.add(workload.APIVersionOf(o), apps.KindOf(o), o)

	n := w.Replicas()
	switch o := o.(type) {
	case *appsv1.Deployment:
		o.Status = p.deploymentStatus(o, w, n)
	case *appsv1.ReplicaSet:
		o.Status = appsv1.ReplicaSetStatus{
			ObservedGeneration: o.Generation, Replicas: n.Replicas, FullyLabeledReplicas: n.Replicas,
			ReadyReplicas: n.ReadyReplicas, AvailableReplicas: n.AvailableReplicas,
		}
	case *corev1.ReplicationController:
		o.Status = corev1.ReplicationControllerStatus{
			ObservedGeneration: o.Generation, Replicas: n.Replicas, FullyLabeledReplicas: n.Replicas,
			ReadyReplicas: n.ReadyReplicas, AvailableReplicas: n.AvailableReplicas,
		}
	case *appsv1.StatefulSet:
		o.Status = statefulSetStatus(o, w, n)
	case *appsv1.DaemonSet: // DaemonSet status counts nodes, not pods
		want := int32(w.Status.Replicas)
		o.Status = appsv1.DaemonSetStatus{
			ObservedGeneration: o.Generation, DesiredNumberScheduled: want, CurrentNumberScheduled: min(n.Replicas, want),
			NumberReady: min(n.ReadyReplicas, want), NumberAvailable: min(n.AvailableReplicas, want),
			NumberUnavailable: max(0, want-n.AvailableReplicas),
		}
		if n.UpdatedReplicas == n.Replicas && n.Replicas <= want { // and the surge pod is gone
			o.Status.UpdatedNumberScheduled = n.UpdatedReplicas
		}
	case *batchv1.Job:
		p.setJobStatus(o, w.State.Runs[o.Name], w.Status, n.ReadyReplicas)
	case *batchv1.CronJob:
		p.addCronJobRuns(o, w)
	}
}

// withDefaults returns a copy of a workload whose template has its defaults too.
func withDefaults[T apps.Object](o T) T {
	o = objects.Copy(o)
	t := corev1.PodTemplate{Template: *apis.TemplateOf(o).DeepCopy()}
	corev1api.SetObjectDefaults_PodTemplate(&t)
	if rc, ok := any(o).(*corev1.ReplicationController); ok { // the only template behind a pointer
		rc.Spec.Template = &t.Template
	}
	*apis.TemplateOf(o) = t.Template
	return o
}

func (p *projection) deploymentStatus(o *appsv1.Deployment, w workload.Progress, n appsv1.DeploymentStatus) appsv1.DeploymentStatus {
	want := int32(w.Status.Replicas)
	available := appsv1.DeploymentCondition{Type: appsv1.DeploymentAvailable, Status: corev1.ConditionTrue, Reason: "MinimumReplicasAvailable"}
	if int(n.AvailableReplicas) < workload.MinAvailable(o) {
		available.Status, available.Reason = corev1.ConditionFalse, "MinimumReplicasUnavailable"
	}
	// Tools depend on Kubernetes' reasons, although there are no ReplicaSets here.
	progress := appsv1.DeploymentCondition{
		Type: appsv1.DeploymentProgressing, Status: corev1.ConditionTrue, Reason: "ReplicaSetUpdated",
		Message: cmp.Or(p.Failures[w.Key].Line(), w.Status.Message),
	}
	switch phase := apps.RolloutPhase(w.Key.Kind, &w.Status); {
	case phase == apps.RolloutFailed:
		progress.Status, progress.Reason = corev1.ConditionFalse, apps.ReasonProgressDeadlineExceeded
	case o.Spec.Paused:
		progress.Status, progress.Reason = corev1.ConditionUnknown, "DeploymentPaused"
	case phase == apps.RolloutComplete:
		progress.Reason = "NewReplicaSetAvailable"
	}
	out := n
	out.ObservedGeneration, out.UnavailableReplicas = o.Generation, max(0, want-n.AvailableReplicas)
	for _, c := range []appsv1.DeploymentCondition{available, progress} {
		c.LastTransitionTime = p.transitionTime(o.UID, string(c.Type), c.Status)
		c.LastUpdateTime = c.LastTransitionTime
		out.Conditions = append(out.Conditions, c)
	}
	return out
}

func statefulSetStatus(o *appsv1.StatefulSet, w workload.Progress, n appsv1.DeploymentStatus) appsv1.StatefulSetStatus {
	out := appsv1.StatefulSetStatus{
		ObservedGeneration: o.Generation, Replicas: n.Replicas, UpdatedReplicas: n.UpdatedReplicas,
		ReadyReplicas: n.ReadyReplicas, AvailableReplicas: n.AvailableReplicas,
		UpdateRevision: w.Status.Revision, CurrentRevision: w.Status.Revision, CurrentReplicas: n.UpdatedReplicas,
	}
	if current := w.State.Rollout.Current; current != nil && n.UpdatedReplicas < n.Replicas {
		out.CurrentRevision, out.CurrentReplicas = current.Labels[appsv1.ControllerRevisionHashLabelKey], n.Replicas-n.UpdatedReplicas
	}
	return out
}

// setJobStatus also sets the selector that an API server generates, which clients use to find the pods.
func (p *projection) setJobStatus(o *batchv1.Job, run workload.Run, s apps.Status, ready int32) {
	if !ptr.Deref(o.Spec.ManualSelector, false) {
		o.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{batchv1.ControllerUidLabel: string(o.UID)}}
		o.Spec.Template.Labels = apps.Merge(o.Spec.Template.Labels, o.Spec.Selector.MatchLabels)
	}
	o.Status = batchv1.JobStatus{Active: int32(s.Active), Succeeded: int32(s.Succeeded), Failed: int32(s.Failed), Ready: &ready}
	o.Status.StartTime = timeOrNil(run.Started.Wall)
	c := batchv1.JobCondition{Status: corev1.ConditionTrue, Reason: s.Reason, Message: s.Message}
	switch result := run.Result; {
	case result != nil && result.Complete:
		c.Type, c.LastTransitionTime, o.Status.CompletionTime = batchv1.JobComplete, metav1.NewTime(result.At.Wall), timeOrNil(result.At.Wall)
	case result != nil:
		c.Type, c.LastTransitionTime = batchv1.JobFailed, metav1.NewTime(result.At.Wall)
	case s.Reason == apps.ReasonSuspended:
		c.Type, c.LastTransitionTime, o.Status.StartTime = batchv1.JobSuspended, p.transitionTime(o.UID, s.Reason, c.Status), nil
	default:
		return
	}
	o.Status.Conditions = []batchv1.JobCondition{c}
}

// addCronJobRuns adds the Jobs of a CronJob and sets its status.
func (p *projection) addCronJobRuns(o *batchv1.CronJob, w workload.Progress) {
	o.Status = batchv1.CronJobStatus{LastScheduleTime: timeOrNil(w.Status.LastScheduleTime)}
	for _, name := range slices.Sorted(maps.Keys(w.State.Runs)) {
		run := w.State.Runs[name]
		job := &batchv1.Job{
			Spec:      run.Spec,
			Namespace: o.Namespace, Name: name, Labels: o.Spec.JobTemplate.Labels, Generation: 1, OwnerReferences: ownedBy(o),
			CreationTimestamp: metav1.NewTime(run.Started.Wall),
			Annotations: apps.Merge(o.Spec.JobTemplate.Annotations, map[string]string{
				apps.Annotation: "CronJob/" + o.Name, pod.OriginAnnotation: o.Annotations[pod.OriginAnnotation],
			}),
		}
		status, ready := workload.RunStatus(job, run, w.OwnedPods)
		job = withDefaults(job)
		p.add(workload.APIVersionOf(job), "Job", job)
		p.setJobStatus(job, run, status, ready)
		if run.Result == nil {
			o.Status.Active = append(o.Status.Active, corev1.ObjectReference{
				APIVersion: job.APIVersion, Kind: job.Kind, Namespace: job.Namespace, Name: name, UID: job.UID,
			})
		} else if run.Result.Complete {
			o.Status.LastSuccessfulTime = job.Status.CompletionTime
		}
	}
}

func timeOrNil(t time.Time) *metav1.Time {
	if t.IsZero() {
		return nil
	}
	return &metav1.Time{Time: t}
}
