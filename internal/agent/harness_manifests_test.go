package agent

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
)

// newPod returns a pod with one container that runs until it is stopped.
func newPod(name string) *corev1.Pod {
	return &corev1.Pod{
		Namespace: "shop", Name: name,
		Spec: corev1.PodSpec{
			Containers:                    []corev1.Container{{Name: "main", Image: "app:1"}},
			TerminationGracePeriodSeconds: new(int64(20)),
		},
	}
}

// succeedSoon returns the command of a container that exits with 0. It takes a moment, because virtual time would otherwise give the
// status before the exit and the status after it the same timestamp, and the worker could keep the older status until the next relist.
func succeedSoon() []string { return []string{"sleep", "0.001"} }

// editedPod returns an edited copy of a pod.
func editedPod(p *corev1.Pod, change func(*corev1.Pod)) *corev1.Pod {
	p = p.DeepCopy()
	change(p)
	return p
}

func withScript(script string) func(*corev1.Pod) {
	return func(p *corev1.Pod) { p.Spec.Containers[0].Command = []string{"sh", "-c", script} }
}

func indented(text string) string {
	return "  " + strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n  ") + "\n"
}

// podWithCPU returns a pod with the given CPU request.
func podWithCPU(name, cpu string, edits ...func(*corev1.Pod)) *corev1.Pod {
	p := newPod(name)
	p.Spec.TerminationGracePeriodSeconds = new(int64(1))
	p.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)}
	for _, edit := range edits {
		edit(p)
	}
	return p
}

var dataKey = types.NamespacedName{Namespace: "shop", Name: "data"}

// podAndClaimManifests returns a set with pod a and its claim.
func podAndClaimManifests(name string) objects.Set {
	consumer := newPod("a")
	consumer.Spec.Volumes = []corev1.Volume{{
		Name:                  "data",
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name},
	}}
	consumer.Spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
	return objects.Set{Source: "file", Pods: []*corev1.Pod{consumer}, Objects: []objects.Object{&corev1.PersistentVolumeClaim{ObjectMeta: metaOf(name)}}}
}

func execProbe(command ...string) *corev1.Probe {
	return &corev1.Probe{PeriodSeconds: 1, FailureThreshold: 1, Exec: &corev1.ExecAction{Command: command}}
}

func withPriority(p *corev1.Pod, n int32) *corev1.Pod {
	p.Spec.Priority = &n
	return p
}

func withMemoryRequest(p *corev1.Pod, memory string) *corev1.Pod {
	p.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceMemory: resource.MustParse(memory)}
	return p
}

func jobSet(t *testing.T, kind, spec string) objects.Set {
	t.Helper()
	m := source.Parse("/file/job", fmt.Appendf(nil, "apiVersion: batch/v1\nkind: %s\nmetadata: {name: job, namespace: shop}\nspec: %s", kind, spec))
	require.Empty(t, m.Errors())
	return objects.Set{Source: "file", Workloads: []apps.Object{apis.DefaultWorkload(m.Objects[0])}}
}

// podIgnoringTerm returns a pod that ignores SIGTERM.
func podIgnoringTerm(name string) *corev1.Pod {
	return editedPod(newPod(name), func(p *corev1.Pod) { p.Spec.Containers[0].Command = []string{"sh", "-c", "trap '' TERM; sleep 100000"} })
}

func withPort(p *corev1.Pod) {
	p.Spec.Containers[0].Ports = []corev1.ContainerPort{{ContainerPort: 80, HostPort: 9}}
}

// readyAfter returns a probe that passes, but is first run after some seconds.
func readyAfter(seconds int32) *corev1.Probe {
	return &corev1.Probe{Exec: &corev1.ExecAction{Command: []string{"true"}}, InitialDelaySeconds: seconds}
}

// slowStoppingPod returns a pod with the given priority that is slow to terminate.
func slowStoppingPod(name string, priority int32) *corev1.Pod {
	return editedPod(newPod(name), func(p *corev1.Pod) {
		p.Spec.Containers[0].Command = []string{"sh", "-c", "trap '' TERM; sleep 100000"}
		p.Spec.Priority = &priority
		p.Spec.TerminationGracePeriodSeconds = new(int64(60))
	})
}

func newPriorityClass(name string, value int32) *schedulingv1.PriorityClass {
	return &schedulingv1.PriorityClass{
		Name: name, Annotations: map[string]string{pod.SourceAnnotation: "file", pod.OriginAnnotation: "/file/" + name},
		Value: value,
	}
}

func defaultClass(name string, value int32) *schedulingv1.PriorityClass {
	c := newPriorityClass(name, value)
	c.GlobalDefault = true
	return c
}

// fileProbe returns a probe that succeeds while a file exists.
func fileProbe(file string) *corev1.Probe {
	return &corev1.Probe{
		Exec:          &corev1.ExecAction{Command: []string{"cat", file}},
		PeriodSeconds: 5, TimeoutSeconds: 1, FailureThreshold: 3, SuccessThreshold: 1,
	}
}

// probedPod returns a pod whose startup, readiness and liveness probes check /up, /ready and /alive.
func probedPod(name string) *corev1.Pod {
	return editedPod(newPod(name), func(p *corev1.Pod) {
		c := &p.Spec.Containers[0]
		c.StartupProbe, c.ReadinessProbe, c.LivenessProbe = fileProbe("/up"), fileProbe("/ready"), fileProbe("/alive")
		c.StartupProbe.FailureThreshold = 30
	})
}

func requestCPU(c *corev1.Container, cpu string) {
	c.Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)}
}

func hostNetwork(p *corev1.Pod) { p.Spec.HostNetwork = true }

func metaOf(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: "shop", Name: name, Annotations: map[string]string{pod.SourceAnnotation: "file", pod.OriginAnnotation: "/file/" + name}}
}

func deploymentOf(replicas int32, image string) apps.Object {
	return apis.DefaultWorkload(&appsv1.Deployment{ObjectMeta: metaOf("web"), Spec: appsv1.DeploymentSpec{
		Replicas: &replicas, Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: image}}}},
	}})
}

func jobOf(name, image string) apps.Object {
	return apis.DefaultWorkload(&batchv1.Job{ObjectMeta: metaOf(name), Spec: batchv1.JobSpec{Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{
		RestartPolicy: corev1.RestartPolicyNever, Containers: []corev1.Container{{Name: "main", Image: image, Command: []string{"true"}}},
	}}}})
}
