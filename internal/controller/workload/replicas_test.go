package workload_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
)

func templateOf(image string) corev1.PodTemplateSpec {
	return corev1.PodTemplateSpec{
		Labels: map[string]string{"app": "web"},
		Spec:   corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: image}}},
	}
}

func deployment(replicas int, image, maxUnavailable string) *appsv1.Deployment {
	unavailable := intstr.Parse(maxUnavailable)
	return &appsv1.Deployment{
		Namespace: "shop", Name: "web",
		Spec: appsv1.DeploymentSpec{
			Replicas: new(int32(replicas)), Template: templateOf(image),
			Strategy: appsv1.DeploymentStrategy{Type: appsv1.RollingUpdateDeploymentStrategyType, RollingUpdate: &appsv1.RollingUpdateDeployment{MaxUnavailable: &unavailable}},
		},
	}
}

func lines(text ...string) string { return strings.Join(text, "\n") }

func TestDeployment(t *testing.T) {
	w := newFakeNode(t, deployment(3, "a:1", "25%"))
	require.Equal(t, lines("   0  web-0 starts with a:1", "   0  web-1 starts with a:1", "   0  web-2 starts with a:1"), w.run(5))
	w.workload = deployment(3, "a:2", "25%")
	require.Equal(t, lines("   5  web-2 changes to a:2", "  10  web-1 changes to a:2", "  12  web-0 changes to a:2"), w.run(10), "one after the other, each when the one before is ready")
	w.workload = deployment(1, "a:2", "25%")
	require.Equal(t, lines("  15  web-1 ends", "  15  web-2 ends", "  16  web-1 is gone", "  16  web-2 is gone"), w.run(5))
	w.workload = deployment(0, "a:2", "25%")
	require.Equal(t, lines("  20  web-0 ends", "  21  web-0 is gone"), w.run(5))
}

// A revision that never becomes ready stops at maxUnavailable, and the next revision updates the broken pods first.
func TestBrokenVersion(t *testing.T) {
	w := newFakeNode(t, deployment(4, "a:1", "1"))
	w.broken = "a:2"
	w.run(5)
	w.workload = deployment(4, "a:2", "1")
	require.Equal(t, "   5  web-3 changes to a:2", w.run(60))
	w.workload = deployment(4, "a:3", "1")
	require.Equal(t, lines("  65  web-3 changes to a:3", "  70  web-2 changes to a:3", "  72  web-1 changes to a:3", "  74  web-0 changes to a:3"), w.run(20))
}

// As in Kubernetes, a percentage is rounded down, and without maxSurge at least one pod may be unavailable.
func TestMaxUnavailable(t *testing.T) {
	for form, want := range map[string]map[int]int{
		"0":    {1: 1, 5: 1, 100: 1},
		"2":    {1: 1, 2: 2, 5: 2, 100: 2},
		"25%":  {1: 1, 3: 1, 4: 1, 7: 1, 8: 2, 100: 25},
		"50%":  {1: 1, 2: 1, 3: 1, 4: 2, 5: 2},
		"100%": {1: 1, 2: 2, 5: 5},
	} {
		for n, together := range want {
			w := newFakeNode(t, deployment(n, "a:1", form))
			w.run(5)
			w.workload = deployment(n, "a:2", form)
			require.Len(t, strings.Split(w.run(1), "\n"), together, "%s of %d", form, n)
		}
	}
}

func TestRecreate(t *testing.T) {
	o := deployment(3, "a:1", "1")
	o.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
	w := newFakeNode(t, o)
	w.run(5)
	o = o.DeepCopy()
	o.Spec.Template = templateOf("a:2")
	w.workload = o
	require.Equal(t, lines("   5  web-0 changes to a:2", "   5  web-1 changes to a:2", "   5  web-2 changes to a:2"), w.run(5))
}

func TestPaused(t *testing.T) {
	w := newFakeNode(t, deployment(2, "a:1", "1"))
	w.run(5)
	o := deployment(2, "a:2", "1")
	o.Spec.Paused = true
	w.workload = o
	require.Empty(t, w.run(10))
	w.workload = deployment(2, "a:2", "1")
	require.NotEmpty(t, w.run(10))
}

func TestMinReadySeconds(t *testing.T) {
	w := newFakeNode(t, deployment(2, "a:1", "1"))
	w.run(6) // until the first revision is good
	o := deployment(2, "a:2", "1")
	o.Spec.MinReadySeconds = 10
	w.workload = o
	require.Equal(t, lines("  12  web-1 changes to a:2", "  24  web-0 changes to a:2"), w.run(30))
}

func statefulSet(replicas int, image string) *appsv1.StatefulSet {
	return &appsv1.StatefulSet{
		Namespace: "shop", Name: "db",
		Spec: appsv1.StatefulSetSpec{
			Replicas: new(int32(replicas)), ServiceName: "db", Template: templateOf(image), Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "web"}},
			VolumeClaimTemplates: []corev1.PersistentVolumeClaim{{Name: "data"}},
		},
	}
}

func TestStatefulSet(t *testing.T) {
	w := newFakeNode(t, statefulSet(3, "a:1"))
	require.Equal(t, lines("   0  db-0 starts with a:1", "   2  db-1 starts with a:1", "   4  db-2 starts with a:1"), w.run(10), "in order, each when the one before is ready")
	p := w.pods["db-1"].pod
	require.Equal(t, "db-1", p.Spec.Hostname)
	require.Equal(t, "db", p.Spec.Subdomain)
	require.Equal(t, "data-db-1", p.Spec.Volumes[0].PersistentVolumeClaim.ClaimName)
	o := statefulSet(3, "a:2")
	o.Spec.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateStatefulSetStrategy{Partition: new(int32(1))}
	w.workload = o
	require.Equal(t, lines("  10  db-2 changes to a:2", "  15  db-1 changes to a:2"), w.run(10))
	w.workload = statefulSet(1, "a:1")
	require.Equal(t, lines("  20  db-2 ends", "  21  db-2 is gone", "  21  db-1 ends", "  22  db-1 is gone"), w.run(10), "highest ordinal first")
}

func TestStatefulSetHasDeadlineOnlyWithRollback(t *testing.T) {
	for onFailure, want := range map[string]string{"": "a:2", apps.OnFailureHold: "a:2", apps.OnFailureRollback: "a:1"} {
		w := newFakeNode(t, statefulSet(1, "a:1"))
		w.run(20)
		w.workload, w.broken = statefulSet(1, "a:2"), "a:2"
		w.workload.SetAnnotations(map[string]string{pod.OnFailureAnnotation: onFailure})
		w.run(590)
		require.Equal(t, "a:2", w.pods["db-0"].pod.Spec.Containers[0].Image, onFailure)
		w.run(30)
		require.Equal(t, want, w.pods["db-0"].pod.Spec.Containers[0].Image, onFailure)
	}
}

func TestClaims(t *testing.T) {
	var names []string
	for _, c := range apps.Claims(statefulSet(2, "a:1")) {
		names = append(names, fmt.Sprintf("%s/%s %v", c.Namespace, c.Name, c.Labels))
	}
	require.Equal(t, []string{"shop/data-db-0 map[app:web]", "shop/data-db-1 map[app:web]"}, names)
}

func TestDaemonSet(t *testing.T) {
	o := &appsv1.DaemonSet{Namespace: "shop", Name: "agent", Spec: appsv1.DaemonSetSpec{Template: templateOf("a:1")}}
	w := newFakeNode(t, o)
	require.Equal(t, "   0  agent-0 starts with a:1", w.run(5))
	o = o.DeepCopy()
	o.Spec.Template.Spec.NodeSelector = map[string]string{"disk": "ssd"}
	w.workload = o
	require.Equal(t, lines("   5  agent-0 ends", "   6  agent-0 is gone"), w.run(5))
	require.Contains(t, workload.Decide(workload.Input{Workload: o, Node: &corev1.Node{}}).Status.Message, "nodeSelector requires disk=ssd")
	w.node.Labels = map[string]string{"disk": "ssd"}
	require.Equal(t, "  10  agent-0 starts with a:1", w.run(5))
}

// Pods have the labels that Kubernetes' controllers set.
func TestLabels(t *testing.T) {
	w := newFakeNode(t, deployment(1, "a:1", "1"))
	w.run(1)
	p := w.pods["web-0"].pod
	require.Equal(t, "web", p.Labels["app"])
	require.NotEmpty(t, p.Labels["pod-template-hash"])
	require.Equal(t, "Deployment", p.OwnerReferences[0].Kind)
	owner, ok := apps.OwnerOf(p)
	require.True(t, ok)
	require.Equal(t, "shop/deployment/web", owner.String())
	require.Equal(t, apps.KeyOf(w.workload), owner)
}

// A restart request is rolled out one pod at a time, and does not restart new pods.
func TestRestart(t *testing.T) {
	w := newFakeNode(t, deployment(2, "a:1", "1"))
	w.run(5)
	w.state.Restart = "abc"
	require.Equal(t, lines("   5  web-1 changes to a:1", "  10  web-0 changes to a:1"), w.run(10))
	require.Equal(t, "abc *", w.pods["web-0"].pod.Annotations[pod.RestartAnnotation])
	o := deployment(2, "a:1", "1")
	o.Spec.Template.Annotations = map[string]string{"kubectl.kubernetes.io/restartedAt": "2026-03-01T10:00:00Z"}
	w = newFakeNode(t, deployment(2, "a:1", "1"))
	w.run(5)
	w.workload = o
	w.run(10)
	require.NotEmpty(t, w.pods["web-0"].pod.Annotations[pod.RestartAnnotation], "kubectl rollout restart works too")
}
