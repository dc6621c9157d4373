package apis

import (
	"testing"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// The Job spec is defaulted, but its pod template is not.
func TestDefaultCronJob(t *testing.T) {
	o := &batchv1.CronJob{Spec: batchv1.CronJobSpec{Schedule: "0 3 * * *"}}
	o.Spec.JobTemplate.Spec.Template.Spec.Containers = []corev1.Container{{Name: "main", Image: "app:1"}}
	out := DefaultWorkload(o).Spec
	require.Equal(t, batchv1.AllowConcurrent, out.ConcurrencyPolicy)
	require.EqualValues(t, 6, *out.JobTemplate.Spec.BackoffLimit)
	require.EqualValues(t, 1, *out.JobTemplate.Spec.Completions)
	require.Equal(t, o.Spec.JobTemplate.Spec.Template, out.JobTemplate.Spec.Template)
	require.Nil(t, o.Spec.JobTemplate.Spec.BackoffLimit, "the input must not be modified")
}
