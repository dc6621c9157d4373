package podworkers

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

func TestReportQueueKeepsTheLatestReport(t *testing.T) {
	report := func(uid types.UID, phase corev1.PodPhase) Report {
		return Report{Pod: &corev1.Pod{UID: uid}, Status: &corev1.PodStatus{Phase: phase}}
	}
	q := newReportQueue()
	q.add(report("b", corev1.PodRunning))
	q.add(report("b", corev1.PodFailed))
	q.addFinished("b")
	q.add(report("a", corev1.PodPending))
	require.Len(t, q.ready, 1)
	reports, finished := q.take()
	require.Equal(t, []Report{report("a", corev1.PodPending), report("b", corev1.PodFailed)}, reports)
	require.Equal(t, []types.UID{"b"}, finished)
	reports, finished = q.take()
	require.Empty(t, reports)
	require.Empty(t, finished)
}
