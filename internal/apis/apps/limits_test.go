package apps_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
)

func TestCheckLimitRejectsOversizedWorkloads(t *testing.T) {
	large := statefulSet(1000)
	large.Spec.Template.Annotations = map[string]string{"a": strings.Repeat("x", 34<<10)}
	job := batchv1.JobSpec{Parallelism: new(int32(1001))}
	cron := &batchv1.CronJob{Spec: batchv1.CronJobSpec{JobTemplate: batchv1.JobTemplateSpec{Spec: job}}}
	for _, c := range []struct {
		object        apps.Object
		field, detail string
	}{
		{statefulSet(1001), "spec.replicas", "1001 pods; the limit is 1000"},
		{statefulSet(501, "data", "wal"), "spec.replicas", "1002 claims; the limit is 1000"},
		{large, "spec.replicas", "more than 32 MiB"},
		{&batchv1.Job{Spec: job}, "spec.parallelism", "1001 pods"},
		{cron, "spec.jobTemplate.spec.parallelism", "1001 pods"},
	} {
		got := apps.CheckLimit(c.object)
		require.NotNil(t, got, c.detail)
		require.Equal(t, c.field, got.Field)
		require.Contains(t, got.Detail, c.detail)
	}
	require.Nil(t, apps.CheckLimit(statefulSet(1000, "data")))
}

func TestCompletionsCapJobDemand(t *testing.T) {
	job := &batchv1.Job{Spec: batchv1.JobSpec{Parallelism: new(int32(2000)), Completions: new(int32(3))}}
	require.Equal(t, int64(3), apps.WorkloadSizeOf(job).Pods)
}

func TestTotalLimitsAreInclusive(t *testing.T) {
	full := apps.WorkloadSize{Pods: 5000, Claims: 5000, Bytes: 32 << 20}
	require.NoError(t, full.CheckTotal())
	for want, extra := range map[string]apps.WorkloadSize{"5001 pods": {Pods: 1}, "5001 claims": {Claims: 1}, "32 MiB": {Bytes: 1}} {
		require.ErrorContains(t, full.Add(extra).CheckTotal(), want)
		require.Equal(t, full, full.Add(extra).Sub(extra))
	}
}
