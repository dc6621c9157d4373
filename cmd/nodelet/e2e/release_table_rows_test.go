package e2e

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/yaml"
)

// releaseEdit is what a row does to its running workload.
type releaseEdit string

const (
	editImage      releaseEdit = ""
	editRestart    releaseEdit = "restart"
	editReschedule releaseEdit = "reschedule"
)

// releaseRow is one version of a row in the table of releases. The README in tableDir describes the fields.
type releaseRow struct {
	Name        string                     `json:"name"`
	Deployment  *appsv1.DeploymentSpec     `json:"deployment"`
	StatefulSet *appsv1.StatefulSetSpec    `json:"statefulSet"`
	Job         *batchv1.JobSpec           `json:"job"`
	CronJob     *batchv1.CronJobSpec       `json:"cronJob"`
	Pod         corev1.PodSpec             `json:"pod"`
	TargetPort  int32                      `json:"targetPort"`
	Edit        releaseEdit                `json:"edit"`
	Facts       []string                   `json:"facts"`
	Differences map[string]tableDifference `json:"differences"` // by fact
}

func readReleaseRows(t *testing.T, version int) (rows []releaseRow) {
	t.Helper()
	text := strings.ReplaceAll(readTableFile(t, "releases/rows.yaml"), "VERSION", strconv.Itoa(version))
	require.NoError(t, yaml.UnmarshalStrict([]byte(text), &rows))
	for _, row := range rows {
		require.Contains(t, []releaseEdit{editImage, editRestart, editReschedule}, row.Edit, "the edit of %s", row.Name)
		for _, fact := range row.Facts {
			require.Contains(t, releaseFacts, fact, "the facts of %s", row.Name)
		}
	}
	return rows
}

// rolloutResource returns RESOURCE/NAME of the row's workload, or "" for a kind that has no rollouts.
func (r *releaseRow) rolloutResource() string {
	switch {
	case r.Deployment != nil:
		return "deployments/" + r.Name
	case r.StatefulSet != nil:
		return "statefulsets/" + r.Name
	default:
		return ""
	}
}

// manifest returns the row's workload and Service. The container "app" gets appImage, and all containers mount dir.
func (r *releaseRow) manifest(t *testing.T, appImage, dir string) string {
	t.Helper()
	labels := map[string]string{"app": r.Name}
	workload, template := r.workload(&metav1.LabelSelector{MatchLabels: labels})
	template.Labels, template.Spec = labels, r.podSpec(t, appImage, dir)
	objects := []runtime.Object{workload}
	if r.TargetPort != 0 {
		objects = append(objects, &corev1.Service{
			APIVersion: "v1", Kind: "Service", Name: r.Name,
			Spec: corev1.ServiceSpec{Selector: labels, Ports: []corev1.ServicePort{{Port: 80, TargetPort: intstr.FromInt32(r.TargetPort)}}},
		})
	}
	documents := make([]string, len(objects))
	for i, object := range objects {
		text, err := yaml.Marshal(object)
		require.NoError(t, err)
		documents[i] = string(text)
	}
	return strings.ReplaceAll(strings.Join(documents, "---\n"), "THIS_MINUTE", time.Now().UTC().Format("4 15"))
}

// workload returns the row's workload, and its template for the caller to fill in.
func (r *releaseRow) workload(selector *metav1.LabelSelector) (runtime.Object, *corev1.PodTemplateSpec) {
	meta := metav1.ObjectMeta{Name: r.Name}
	switch {
	case r.Deployment != nil:
		w := &appsv1.Deployment{ObjectMeta: meta, Spec: *r.Deployment}
		w.APIVersion, w.Kind, w.Spec.Selector = "apps/v1", "Deployment", selector
		return w, &w.Spec.Template
	case r.StatefulSet != nil:
		w := &appsv1.StatefulSet{ObjectMeta: meta, Spec: *r.StatefulSet}
		w.APIVersion, w.Kind, w.Spec.Selector = "apps/v1", "StatefulSet", selector
		return w, &w.Spec.Template
	case r.Job != nil:
		w := &batchv1.Job{ObjectMeta: meta, Spec: *r.Job}
		w.APIVersion, w.Kind = "batch/v1", "Job"
		return w, &w.Spec.Template
	default:
		w := &batchv1.CronJob{ObjectMeta: meta, Spec: *r.CronJob}
		w.APIVersion, w.Kind = "batch/v1", "CronJob"
		return w, &w.Spec.JobTemplate.Spec.Template
	}
}

func (r *releaseRow) podSpec(t *testing.T, appImage, dir string) corev1.PodSpec {
	t.Helper()
	p := tablePod{Spec: *r.Pod.DeepCopy()}
	p.Spec.TerminationGracePeriodSeconds = new(int64(90)) // every program exits earlier
	p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{
		Name: "test", HostPath: &corev1.HostPathVolumeSource{Path: dir},
	})
	for _, c := range p.containers() {
		c.Image = imageOne
		if c.Name == "app" {
			c.Image = appImage
		}
		c.Command, c.Args = []string{"sh", "-c"}, []string{readTableFile(t, "releases/functions.sh") + c.Args[0]}
		c.VolumeMounts = append(c.VolumeMounts, corev1.VolumeMount{Name: "test", MountPath: "/test", ReadOnly: true})
	}
	return p.Spec
}
