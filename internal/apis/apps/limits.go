package apps

import (
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// The agent holds every desired pod and claim in memory, whether or not the node has room for it.
const (
	// PodsMax limits the pods of one workload, and separately its claims.
	PodsMax = 1000
	// TotalMax limits the pods of all workloads of a source, and separately their claims.
	TotalMax = 5000
	// TotalBytesMax limits the encoded size of those pods and claims.
	TotalBytesMax = 32 << 20
)

// WorkloadSize is the number and size of the pods and claims that workloads expand to.
type WorkloadSize struct{ Pods, Claims, Bytes int64 }

// Add returns the sum of two demands.
func (s WorkloadSize) Add(e WorkloadSize) WorkloadSize {
	return WorkloadSize{s.Pods + e.Pods, s.Claims + e.Claims, s.Bytes + e.Bytes}
}

// Sub returns the difference of two demands.
func (s WorkloadSize) Sub(e WorkloadSize) WorkloadSize {
	return WorkloadSize{s.Pods - e.Pods, s.Claims - e.Claims, s.Bytes - e.Bytes}
}

// CheckTotal returns an error if s exceeds the limits for all workloads of a source.
func (s WorkloadSize) CheckTotal() error { return s.check("all workloads together", TotalMax) }

func (s WorkloadSize) check(subject string, limit int64) error {
	switch {
	case s.Pods > limit:
		return fmt.Errorf("%s would have %d pods; the limit is %d", subject, s.Pods, limit)
	case s.Claims > limit:
		return fmt.Errorf("%s would have %d claims; the limit is %d", subject, s.Claims, limit)
	case s.Bytes > TotalBytesMax:
		return fmt.Errorf("%s would have more than %d MiB of pod and claim specifications", subject, TotalBytesMax>>20)
	}
	return nil
}

// CheckLimit returns an error if a workload is too large by itself, else nil.
func CheckLimit(o Object) *field.Error {
	err := WorkloadSizeOf(o).check("the workload", PodsMax)
	if err == nil {
		return nil
	}
	path := field.NewPath("spec", "replicas")
	switch o.(type) {
	case *batchv1.Job:
		path = field.NewPath("spec", "parallelism")
	case *batchv1.CronJob:
		path = field.NewPath("spec", "jobTemplate", "spec", "parallelism")
	}
	return field.Forbidden(path, err.Error())
}

// WorkloadSizeOf returns the demand of a workload, and zero for nil or another kind. A CronJob counts as one run.
func WorkloadSizeOf(o Object) WorkloadSize {
	switch o := o.(type) {
	case *appsv1.Deployment:
		return podDemand(CountOrDefault(o.Spec.Replicas), &o.Spec.Template)
	case *appsv1.ReplicaSet:
		return podDemand(CountOrDefault(o.Spec.Replicas), &o.Spec.Template)
	case *corev1.ReplicationController:
		return podDemand(CountOrDefault(o.Spec.Replicas), o.Spec.Template)
	case *appsv1.DaemonSet:
		return podDemand(1, &o.Spec.Template)
	case *appsv1.StatefulSet:
		d := podDemand(CountOrDefault(o.Spec.Replicas), &o.Spec.Template)
		for i := range o.Spec.VolumeClaimTemplates {
			d = d.Add(WorkloadSize{Claims: d.Pods, Bytes: d.Pods * int64(o.Spec.VolumeClaimTemplates[i].Size())})
		}
		return d
	case *batchv1.Job:
		return jobDemand(&o.Spec)
	case *batchv1.CronJob:
		return jobDemand(&o.Spec.JobTemplate.Spec)
	}
	return WorkloadSize{}
}

func jobDemand(spec *batchv1.JobSpec) WorkloadSize {
	pods := CountOrDefault(spec.Parallelism)
	if spec.Completions != nil {
		pods = min(pods, CountOrDefault(spec.Completions))
	}
	return podDemand(pods, &spec.Template)
}

func podDemand(pods int, t *corev1.PodTemplateSpec) WorkloadSize {
	return WorkloadSize{Pods: int64(pods), Bytes: int64(pods) * int64(t.Size())}
}

// ResolveIntOrPercent resolves an integer or a percentage of n. An invalid value, which validation rejects, yields 0.
func ResolveIntOrPercent(v *intstr.IntOrString, n int, roundUp bool) int {
	out, err := intstr.GetScaledValueFromIntOrPercent(v, n, roundUp)
	if err != nil {
		return 0
	}
	return out
}
