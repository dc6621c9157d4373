package controller

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// benchNode drives a Manager whose saves succeed and whose pods are ready at once. It isolates the Manager's share of
// what make bench measures.
type benchNode struct {
	manager  *Manager
	now      pod.Timestamp
	snapshot objects.Set
	pods     map[types.UID]*corev1.Pod
}

func newBenchNode(b *testing.B) *benchNode {
	b.Helper()
	n := &benchNode{now: t0, snapshot: objects.Set{Source: objects.FileSource}, pods: map[types.UID]*corev1.Pod{}}
	n.manager = testManager(b, objects.FileSource)
	n.handle(podmanager.ConfigChanged{Allocatable: cpus("10000"), MaxPods: 10000})
	n.handle(StateRecovered{})
	n.handle(podmanager.RuntimePodsListed{})
	return n
}

// handle passes an event, its results and the ticks that become due.
func (n *benchNode) handle(e podmanager.Event) {
	for queue := []podmanager.Event{e}; len(queue) > 0; queue = queue[1:] {
		for _, effect := range n.manager.Handle(n.now, queue[0]) {
			switch effect := effect.(type) {
			case SaveSidecarSets:
				queue = slices.Insert(queue, 1, podmanager.Event(SidecarSetsSaved{}))
			case SaveWorkloads:
				queue = slices.Insert(queue, 1, podmanager.Event(WorkloadsSaved{}))
			case podmanager.Start:
				queue = append(queue, n.readyReport(effect.Pod))
			case podmanager.UpdateWorker:
				queue = append(queue, n.readyReport(cmp.Or(effect.Pod, n.pods[effect.UID])))
			}
		}
		if len(queue) == 1 && n.manager.WakeAt().Reached(n.now) {
			queue = append(queue, podmanager.Tick{})
		}
	}
}

func (n *benchNode) readyReport(p *corev1.Pod) podmanager.WorkerReported {
	n.pods[p.UID] = p
	status := &corev1.PodStatus{Phase: corev1.PodRunning, Conditions: []corev1.PodCondition{
		{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(t0.Wall)},
	}}
	observed := pod.Observation{TakenAt: n.now.Wall, Sandboxes: []pod.Sandbox{{ID: "box", Ready: true, CreatedAt: t0.Wall}}}
	for c := range pod.Containers(&p.Spec) {
		status.ContainerStatuses = append(status.ContainerStatuses, corev1.ContainerStatus{Name: c.Name, Ready: true})
		observed.Containers = append(observed.Containers, pod.Container{
			ID: c.Name, Name: c.Name, Image: c.Image, State: pod.StateRunning, Hash: pod.ContainerSpecHash(p, c),
		})
	}
	return podmanager.WorkerReported{Pod: p, Status: status, Observed: observed, InspectedAt: n.now}
}

func inMesh(p *corev1.Pod) { p.Labels["mesh"] = "true" }

func (n *benchNode) addPods(count int) {
	n.snapshot.Pods = slices.Clone(n.snapshot.Pods)
	for range count {
		n.snapshot.Pods = append(n.snapshot.Pods, testPod(fmt.Sprint("pod", len(n.snapshot.Pods)), inMesh))
	}
}

func (n *benchNode) addDeployments(pods int) {
	const replicas = 10
	for i := range pods / replicas {
		p := testPod(fmt.Sprint("app", i))
		n.snapshot.Workloads = append(n.snapshot.Workloads, apis.DefaultWorkload(&appsv1.Deployment{
			ObjectMeta: p.ObjectMeta,
			Spec:       appsv1.DeploymentSpec{Replicas: new(int32(replicas)), Template: corev1.PodTemplateSpec{Spec: p.Spec}},
		}))
	}
}

func (n *benchNode) addPodsWithSidecars(count int) {
	n.addPods(count)
	n.snapshot.SidecarSets = []*kruise.SidecarSet{kruise.WithDefaults(&kruise.SidecarSet{
		Name: "proxy",
		Spec: kruise.Spec{
			Selector:   &metav1.LabelSelector{MatchLabels: map[string]string{"mesh": "true"}},
			Containers: []kruise.Container{{Name: "proxy", Image: "envoy"}},
		},
	})}
}

// BenchmarkLabelChange changes a label of one pod beside many others.
func BenchmarkLabelChange(b *testing.B) {
	for _, tt := range []struct {
		name string
		fill func(*benchNode, int)
		edit func(*corev1.Pod)
	}{
		{"bare", (*benchNode).addPods, func(*corev1.Pod) {}},
		{"deployments", (*benchNode).addDeployments, func(*corev1.Pod) {}},
		{"others-have-sidecars", (*benchNode).addPodsWithSidecars, func(*corev1.Pod) {}},
		{"all-have-sidecars", (*benchNode).addPodsWithSidecars, inMesh},
	} {
		for _, size := range []int{200, 2000} {
			b.Run(fmt.Sprint(tt.name, "/", size), func(b *testing.B) {
				n := newBenchNode(b)
				tt.fill(n, size)
				others, step := n.snapshot.Pods, 0
				change := func() {
					step++
					changed := testPod("changed", tt.edit, func(p *corev1.Pod) { p.Labels["step"] = strconv.Itoa(step) })
					n.snapshot.Pods = append(slices.Clip(others), changed)
					n.handle(podmanager.SourceUpdated{Snapshot: n.snapshot})
				}
				change()
				n.now = n.now.Add(time.Minute) // the pods become available
				n.handle(podmanager.Tick{})
				change()
				b.ReportAllocs()
				for b.Loop() {
					change()
				}
				require.Len(b, n.pods, size+1)
				require.Equal(b, strconv.Itoa(step), n.pods["changed"].Labels["step"])
			})
		}
	}
}

// BenchmarkStart starts 5,000 pods, whose manifests arrive in batches.
func BenchmarkStart(b *testing.B) {
	const pods, batch = 5000, 100
	b.ReportAllocs()
	for b.Loop() {
		n := newBenchNode(b)
		for range pods / batch {
			n.addPods(batch)
			n.handle(podmanager.SourceUpdated{Snapshot: n.snapshot})
		}
		require.Len(b, n.pods, pods)
	}
}
