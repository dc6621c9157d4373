package controller

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/podmanager"
)

func TestCostOfChangeIsIndependentOfOtherPods(t *testing.T) {
	if testing.Short() {
		t.Skip("make test compiles without inlining, which causes other allocations than a release has; make test FULL=1 runs this test")
	}
	allocations := func(n int) float64 {
		m, snapshot := testManager(t, objects.FileSource), objects.Set{Source: objects.FileSource}
		for i := range n {
			p := testPod(fmt.Sprint("pod", i))
			snapshot.Pods = append(snapshot.Pods, p)
			snapshot.Workloads = append(snapshot.Workloads, apis.DefaultWorkload(&appsv1.Deployment{
				ObjectMeta: p.ObjectMeta, Spec: appsv1.DeploymentSpec{Template: corev1.PodTemplateSpec{Spec: p.Spec}},
			}))
		}
		handle := func(events ...podmanager.Event) {
			for _, e := range events {
				for _, effect := range m.Handle(t0, e) {
					if _, is := effect.(SaveWorkloads); is {
						m.Handle(t0, WorkloadsSaved{})
					}
				}
			}
		}
		handle(podmanager.ConfigChanged{Allocatable: cpus("1000"), MaxPods: 1000}, StateRecovered{}, podmanager.RuntimePodsListed{}, podmanager.SourceUpdated{Snapshot: snapshot}, podmanager.Tick{})
		require.Len(t, m.pods.Pods.Instances, 2*n)
		step := ""
		return testing.AllocsPerRun(5, func() {
			step += "x"
			snapshot.Pods = slices.Clone(snapshot.Pods)
			snapshot.Pods[0] = testPod("pod0", func(p *corev1.Pod) { p.Labels["step"] = step })
			handle(podmanager.SourceUpdated{Snapshot: snapshot, Changed: []objects.Ref{{Kind: objects.ConfigMap}}}, podmanager.Tick{})
			require.Equal(t, step, m.pods.Pods.ActiveInstance(podKey("pod0")).Pod.Labels["step"])
		})
	}
	require.InDelta(t, allocations(10), allocations(200), 50)
}
