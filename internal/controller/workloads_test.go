package controller

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// webWorkloads returns workloads in which each source declares the same Deployment with two replicas.
func webWorkloads(t *testing.T, names ...string) *planner {
	t.Helper()
	w, p := testManager(t, names...).planner, testPod("web")
	d := apis.DefaultWorkload(&appsv1.Deployment{ObjectMeta: p.ObjectMeta, Spec: appsv1.DeploymentSpec{
		Replicas: new(int32(2)), Selector: &metav1.LabelSelector{MatchLabels: p.Labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: p.Labels}, Spec: p.Spec},
	}})
	for _, name := range names {
		deliver(w.manager, objects.Set{Source: name, Workloads: []apps.Object{d}})
	}
	return w
}

// planAndSave plans at t0 and completes any save with saveErr.
func planAndSave(w *planner, saveErr error) (generated map[string][]*corev1.Pod, saved SaveWorkloads) {
	generated = map[string][]*corev1.Pod{}
	w.plan(t0)
	effects := w.manager.TakeEffects()
	for _, p := range w.order {
		generated[p.source.Source] = p.Pods
	}
	for _, e := range effects {
		if save, ok := e.(SaveWorkloads); ok {
			saved = save
			w.finishSave(saveErr, t0)
		}
	}
	return generated, saved
}

func TestWorkloadBelongsToFirstSource(t *testing.T) {
	generated, _ := planAndSave(webWorkloads(t, "http", "file"), nil)
	require.Len(t, generated["file"], 2)
	require.Empty(t, generated["http"])
}

func TestWorkloadsReuseDecisionUntilInvalidated(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*planner, *corev1.Pod)
		reused bool
	}{
		"nothing changed": {func(*planner, *corev1.Pod) {}, true},
		"a pod was deleted": {func(w *planner, p *corev1.Pod) {
			w.manager.Reconcile()
			w.manager.Apply(t0, podmanager.DeletePod{Key: pod.KeyOf(p)})
		}, false},
		"the node changed":        {func(w *planner, _ *corev1.Pod) { w.manager.Apply(t0, podmanager.ConfigChanged{}) }, false},
		"a restart was requested": {func(w *planner, _ *corev1.Pod) { w.restart(RestartWorkload{Key: w.order[0].key, Token: "token"}) }, false},
		"the clock jumped":        {func(w *planner, _ *corev1.Pod) { w.plannedAt.Wall = t0.Wall.Add(time.Hour) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := webWorkloads(t, "file")
			before, _ := planAndSave(w, nil)
			tt.change(w, before["file"][0])
			after, _ := planAndSave(w, nil)
			require.Equal(t, tt.reused, before["file"][0] == after["file"][0])
		})
	}
}

func TestWorkloadsRetryFailedSave(t *testing.T) {
	w := webWorkloads(t, "file")
	planAndSave(w, errDisk)
	require.False(t, w.needsPlan(t0, false))
	require.True(t, w.needsPlan(t0.Add(rolloutRetry), false))
	_, saved := planAndSave(w, nil)
	require.Len(t, saved.Put, 1)
	_, saved = planAndSave(w, nil)
	require.Empty(t, saved.Put)
}

func TestWorkloadsDropStateOnlyAfterAllSourcesSynced(t *testing.T) {
	_, stored := planAndSave(webWorkloads(t, "file"), nil)
	w := testManager(t, "file").planner
	require.NoError(t, w.recover(stored.Put))
	_, saved := planAndSave(w, nil)
	require.Empty(t, saved.Drop)
	deliver(w.manager, objects.Set{Source: "file"})
	_, saved = planAndSave(w, nil)
	require.Len(t, saved.Drop, 1)
}

func TestWorkloadsRetrySaveAfterLastStateIsDropped(t *testing.T) {
	w := webWorkloads(t, "file")
	planAndSave(w, nil)
	deliver(w.manager, objects.Set{Source: "file"})
	planAndSave(w, errDisk)
	require.Empty(t, w.states)
	require.True(t, w.needsPlan(w.wakeAt, false), "only a plan moves the deadline, so the sync loop would spin")
	_, saved := planAndSave(w, nil)
	require.Len(t, saved.Drop, 1)
	require.Zero(t, w.wakeAt)
}

func TestWorkloadsForgetFailureOfRevertedChange(t *testing.T) {
	w := webWorkloads(t, "file")
	planAndSave(w, errDisk)
	deliver(w.manager, objects.Set{Source: "file"})
	_, saved := planAndSave(w, nil)
	require.Zero(t, saved, "nothing is left to save")
	require.False(t, w.stored.failed)
}
