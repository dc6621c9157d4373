package workerdeps

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/podworkers"
)

func TestReportsKeepTheNewestAndPrecedeFinished(t *testing.T) {
	report := func(uid types.UID, phase corev1.PodPhase) podworkers.Report {
		return podworkers.Report{Pod: &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: uid}}, Status: &corev1.PodStatus{Phase: phase}}
	}
	r := NewReports()
	r.Put(report("b", corev1.PodRunning))
	r.Put(report("b", corev1.PodFailed))
	r.Finish("b")
	r.Put(report("a", corev1.PodPending))
	require.Len(t, r.Ready, 1)
	require.Equal(t, []podmanager.Event{
		podmanager.Reported{Report: report("a", corev1.PodPending)},
		podmanager.Reported{Report: report("b", corev1.PodFailed)},
		podmanager.Finished{UID: "b"},
	}, r.Take())
	require.Empty(t, r.Take())
}
