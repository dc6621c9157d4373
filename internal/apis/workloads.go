package apis

import (
	"reflect"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	podapi "k8s.io/kubernetes/pkg/api/pod"
	"k8s.io/kubernetes/pkg/apis/apps"
	appsapi "k8s.io/kubernetes/pkg/apis/apps/v1"
	appsvalidation "k8s.io/kubernetes/pkg/apis/apps/validation"
	"k8s.io/kubernetes/pkg/apis/batch"
	batchapi "k8s.io/kubernetes/pkg/apis/batch/v1"
	batchvalidation "k8s.io/kubernetes/pkg/apis/batch/validation"
	"k8s.io/kubernetes/pkg/apis/core"
	corev1api "k8s.io/kubernetes/pkg/apis/core/v1"
	"k8s.io/kubernetes/pkg/apis/core/validation"
)

// workloadKinds returns the kinds that have a pod template.
func workloadKinds() []kind {
	apps, batch := []string{appsv1.SchemeGroupVersion.String()}, []string{batchv1.SchemeGroupVersion.String()}
	return []kind{
		{name: "Deployment", aliases: []string{"deployments", "deploy"}, versions: apps, object: &appsv1.Deployment{}, template: "spec.template"},
		{name: "ReplicaSet", aliases: []string{"replicasets", "rs"}, versions: apps, object: &appsv1.ReplicaSet{}, template: "spec.template"},
		{name: "StatefulSet", aliases: []string{"statefulsets", "sts"}, versions: apps, object: &appsv1.StatefulSet{}, template: "spec.template"},
		{name: "DaemonSet", aliases: []string{"daemonsets", "ds"}, versions: apps, object: &appsv1.DaemonSet{}, template: "spec.template"},
		{name: "Job", aliases: []string{"jobs"}, versions: batch, object: &batchv1.Job{}, template: "spec.template"},
		{
			name: "CronJob", aliases: []string{"cronjobs", "cj"}, versions: batch, object: &batchv1.CronJob{},
			template: "spec.jobTemplate.spec.template",
		},
		{
			name: "ReplicationController", aliases: []string{"replicationcontrollers", "rc"}, versions: []string{"v1"},
			object: &corev1.ReplicationController{}, template: "spec.template",
		},
	}
}

// WorkloadKind resolves a kubectl name such as deploy to a workload kind, or returns "".
func WorkloadKind(name string) string {
	if k := findKind(name); k.template != "" {
		return k.name
	}
	return ""
}

// PodSpecPath returns the field path of the pod spec of a Pod or a workload.
func PodSpecPath(object runtime.Object) *field.Path {
	if template := kindNamed(KindOf(object)).template; template != "" {
		return field.NewPath(template, "spec")
	}
	return field.NewPath("spec")
}

// TemplateOf returns a workload's pod template, or nil for other objects.
func TemplateOf(object runtime.Object) *corev1.PodTemplateSpec {
	switch o := object.(type) {
	case *appsv1.Deployment:
		return &o.Spec.Template
	case *appsv1.ReplicaSet:
		return &o.Spec.Template
	case *corev1.ReplicationController:
		if o.Spec.Template == nil {
			return &corev1.PodTemplateSpec{} // still a workload; validation refuses it
		}
		return o.Spec.Template
	case *appsv1.StatefulSet:
		return &o.Spec.Template
	case *appsv1.DaemonSet:
		return &o.Spec.Template
	case *batchv1.Job:
		return &o.Spec.Template
	case *batchv1.CronJob:
		return &o.Spec.JobTemplate.Spec.Template
	}
	return nil
}

// DefaultWorkload returns a defaulted copy of a workload. Its template is not defaulted, so that a pull policy derived
// from the image tag does not count as a separate change.
func DefaultWorkload[T runtime.Object](object T) T {
	out, ok := defaultWithTemplate(object).(T)
	if !ok {
		panic("a copy has another type")
	}
	*TemplateOf(out) = *TemplateOf(object).DeepCopy()
	return out
}

// defaultWithTemplate returns a copy in which the template is defaulted too.
func defaultWithTemplate(object runtime.Object) runtime.Object {
	objectCopy := object.DeepCopyObject()
	if o, ok := objectCopy.(metav1.Object); ok && o.GetNamespace() == "" {
		o.SetNamespace(corev1.NamespaceDefault)
	}
	switch o := objectCopy.(type) {
	case *appsv1.Deployment:
		appsapi.SetObjectDefaults_Deployment(o)
	case *appsv1.ReplicaSet:
		appsapi.SetObjectDefaults_ReplicaSet(o)
	case *corev1.ReplicationController:
		corev1api.SetObjectDefaults_ReplicationController(o)
	case *appsv1.StatefulSet:
		appsapi.SetObjectDefaults_StatefulSet(o)
	case *appsv1.DaemonSet:
		appsapi.SetObjectDefaults_DaemonSet(o)
	case *batchv1.Job:
		batchapi.SetObjectDefaults_Job(o)
	case *batchv1.CronJob:
		batchapi.SetObjectDefaults_CronJob(o)
		job := &batchv1.Job{Spec: o.Spec.JobTemplate.Spec} // an API server would default each Job on creation
		batchapi.SetObjectDefaults_Job(job)
		o.Spec.JobTemplate.Spec = job.Spec
	}
	return objectCopy
}

// validateWorkload applies the rules of the API server to a workload, and to its template those
// for pods.
func validateWorkload(object runtime.Object) field.ErrorList {
	var errs field.ErrorList
	switch o := defaultWithTemplate(object).(type) {
	case *appsv1.Deployment:
		errs = validateAs(o, appsapi.Convert_v1_Deployment_To_apps_Deployment, func(d *apps.Deployment) field.ErrorList {
			return appsvalidation.ValidateDeployment(d, podapi.GetValidationOptionsFromPodTemplate(&d.Spec.Template, nil))
		})
	case *appsv1.ReplicaSet:
		errs = validateAs(o, appsapi.Convert_v1_ReplicaSet_To_apps_ReplicaSet, func(s *apps.ReplicaSet) field.ErrorList {
			return appsvalidation.ValidateReplicaSet(s, podapi.GetValidationOptionsFromPodTemplate(&s.Spec.Template, nil))
		})
	case *corev1.ReplicationController:
		errs = validateAs(o, corev1api.Convert_v1_ReplicationController_To_core_ReplicationController, validateReplicationController)
	case *appsv1.StatefulSet:
		errs = validateAs(o, appsapi.Convert_v1_StatefulSet_To_apps_StatefulSet, func(s *apps.StatefulSet) field.ErrorList {
			for i := range s.Spec.VolumeClaimTemplates {
				dropDefaultStorageClass(&s.Spec.VolumeClaimTemplates[i])
			}
			return appsvalidation.ValidateStatefulSet(s, appsvalidation.StatefulSetValidationOptions{},
				podapi.GetValidationOptionsFromPodTemplate(&s.Spec.Template, nil))
		})
		errs = append(errs, validateClaimTemplateNames(o)...)
	case *appsv1.DaemonSet:
		errs = validateAs(o, appsapi.Convert_v1_DaemonSet_To_apps_DaemonSet, func(s *apps.DaemonSet) field.ErrorList {
			return appsvalidation.ValidateDaemonSet(s, podapi.GetValidationOptionsFromPodTemplate(&s.Spec.Template, nil))
		})
	case *batchv1.Job:
		errs = validateAs(o, batchapi.Convert_v1_Job_To_batch_Job, func(j *batch.Job) field.ErrorList {
			j.Spec.Selector, j.Spec.ManualSelector = nil, nil // a Job exported from a cluster has a generated selector
			return batchvalidation.ValidateJobTemplateSpec(&batch.JobTemplateSpec{Spec: j.Spec}, nil, nil,
				podapi.GetValidationOptionsFromPodTemplate(&j.Spec.Template, nil))
		})
		errs = append(errs, validateJobMetadata(o)...)
	case *batchv1.CronJob:
		errs = validateAs(o, batchapi.Convert_v1_CronJob_To_batch_CronJob, func(j *batch.CronJob) field.ErrorList {
			return batchvalidation.ValidateCronJobCreate(j, podapi.GetValidationOptionsFromPodTemplate(&j.Spec.JobTemplate.Spec.Template, nil))
		})
	}
	template, path := TemplateOf(object), kindNamed(KindOf(object)).template
	p := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	for _, e := range append(validateRunnable(p), validateAnnotations(p)...) {
		e.Field = path + "." + e.Field
		errs = append(errs, e)
	}
	return append(errs, unsupported(reflect.ValueOf(object))...)
}

// validateReplicationController adds the rules that upstream has moved to declarative validation.
func validateReplicationController(c *core.ReplicationController) field.ErrorList {
	if errs := slices.Concat(
		validation.ValidateObjectMeta(&c.ObjectMeta, true, apivalidation.NameIsDNSSubdomain, field.NewPath("metadata")),
		apivalidation.ValidateNonnegativeField(int64(*c.Spec.Replicas), field.NewPath("spec", "replicas")),
		apivalidation.ValidateNonnegativeField(int64(c.Spec.MinReadySeconds), field.NewPath("spec", "minReadySeconds")),
	); len(errs) > 0 {
		return errs
	}
	return validation.ValidateReplicationController(c, podapi.GetValidationOptionsFromPodTemplate(c.Spec.Template, nil))
}

// validateJobMetadata is separate because upstream's ValidateJob expects a server-generated selector.
func validateJobMetadata(j *batchv1.Job) field.ErrorList {
	return validation.ValidateObjectMeta(&j.ObjectMeta, true, apivalidation.NameIsDNSSubdomain, field.NewPath("metadata"))
}

// validateClaimTemplateNames checks names that become directories. A cluster checks them only when it
// creates the claims.
func validateClaimTemplateNames(s *appsv1.StatefulSet) field.ErrorList {
	var errs field.ErrorList
	for i := range s.Spec.VolumeClaimTemplates {
		path := field.NewPath("spec", "volumeClaimTemplates").Index(i).Child("metadata", "name")
		errs = append(errs, validation.ValidateDNS1123Label(s.Spec.VolumeClaimTemplates[i].Name, path)...)
	}
	return errs
}

// workloadTable is the part of the support table about workloads.
func workloadTable() map[string]rules {
	history := ignoresSilently("to revert, apply the previous manifest", "revisionHistoryLimit")
	replicaSet := merge(supports("replicas", "selector", "minReadySeconds"),
		supportsWithDifference("a change updates the pods one by one", "template"))
	return map[string]rules{
		"Deployment":      workloadRules(),
		"ReplicaSet":      workloadRules(),
		"StatefulSet":     workloadRules(),
		"DaemonSet":       workloadRules(),
		"Job":             workloadRules(),
		"CronJob":         workloadRules(),
		"PodTemplateSpec": supports("metadata", "spec"),
		"DeploymentSpec": merge(supports("selector", "template", "strategy", "minReadySeconds"), history,
			supportsWithDifference("adds or keeps old pods until the release is available", "replicas"),
			supportsWithDifference("starts its pods even if created paused", "paused"),
			supportsWithDifference("rolls back a failed revision", "progressDeadlineSeconds")),
		"DeploymentStrategy": supports("type", "rollingUpdate"),
		"RollingUpdateDeployment": merge(supports("maxUnavailable"),
			supportsWithDifference("one temporary pod, then updates in place; surges only if maxUnavailable is 0; "+
				"skips a surge that is unsafe or too big", "maxSurge")),
		"ReplicationController":     workloadRules(),
		"ReplicationControllerSpec": replicaSet,
		"ReplicaSetSpec":            replicaSet,
		"StatefulSetSpec": merge(history,
			supports("replicas", "selector", "template", "volumeClaimTemplates", "serviceName", "minReadySeconds", "ordinals"),
			supportsWithDifference("can be changed", "podManagementPolicy"),
			supportsWithDifference("a revert replaces failing pods at once; a recreated pod skips a stalled revision; "+
				"rolls back a failed revision", "updateStrategy"),
			rules{"persistentVolumeClaimRetentionPolicy": {
				support: fieldIgnored, reason: "claims are always retained; only `nodelet claims delete` deletes their data",
				accepts: onlyRetainPolicy(),
			}}),
		"StatefulSetUpdateStrategy": supports("type", "rollingUpdate"),
		"RollingUpdateStatefulSetStrategy": merge(supports("partition"),
			supportsWithDifference("starts the pods of a batch together", "maxUnavailable")),
		"StatefulSetOrdinals":     supports("start"),
		"DaemonSetSpec":           merge(supports("selector", "template", "updateStrategy", "minReadySeconds"), history),
		"DaemonSetUpdateStrategy": supports("type", "rollingUpdate"),
		"RollingUpdateDaemonSet": merge(supports("maxUnavailable"),
			supportsWithDifference("one temporary pod, then updates in place; skips a surge that is unsafe or too big", "maxSurge")),
		"JobSpec": merge(supports("parallelism", "completions", "completionMode", "suspend", "podReplacementPolicy"),
			supportsWithDifference("a change runs the Job again", "template"),
			supportsWithDifference("failure stops pods and keeps their logs; a deleted pod is replaced, not counted", "backoffLimit"),
			supportsWithDifference("failure stops pods and keeps their logs", "activeDeadlineSeconds"),
			supportsWithDifference("deletes the pods and keeps the result", "ttlSecondsAfterFinished"),
			ignoresSilently("pods are tracked by owner, not by label", "selector", "manualSelector"),
			rejects("Job failure policies", "podFailurePolicy", "backoffLimitPerIndex", "maxFailedIndexes"),
			rejects("Job success policies", "successPolicy"),
			rejects("Jobs of other controllers", "managedBy"), rejects("scheduling groups", "scheduling")),
		"CronJobSpec": supports("schedule", "timeZone", "startingDeadlineSeconds", "concurrencyPolicy", "suspend", "jobTemplate",
			"successfulJobsHistoryLimit", "failedJobsHistoryLimit"),
		"JobTemplateSpec": supports("metadata", "spec"),
	}
}

func workloadRules() rules {
	return merge(supports("apiVersion", "kind", "metadata", "spec"), ignoresSilently("the node reports it", "status"))
}

// supportsWithDifference marks a supported field that works differently in a cluster. The workloads guide lists the same text.
func supportsWithDifference(how, name string) rules {
	return rules{name: {support: fieldSupported, reason: "unlike Kubernetes: " + how}}
}

// ignoresSilently ignores fields without a message, because every manifest exported from a cluster has them.
func ignoresSilently(reason string, names ...string) rules {
	r := rule{support: fieldIgnored, reason: reason, accepts: valueFilter{"any value", always}}
	return sameRule(r, names)
}

// onlyRetainPolicy accepts a policy that never deletes claims.
func onlyRetainPolicy() valueFilter {
	return valueFilter{"Retain", func(_, v reflect.Value) bool {
		p, ok := reflect.TypeAssert[*appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy](v)
		retains := func(t appsv1.PersistentVolumeClaimRetentionPolicyType) bool {
			return t == "" || t == appsv1.RetainPersistentVolumeClaimRetentionPolicyType
		}
		return ok && retains(p.WhenDeleted) && retains(p.WhenScaled)
	}}
}
