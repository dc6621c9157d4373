package podmanager_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// The agent died after it stored the Job's result, and before the pod's worker stored the stop.
func TestPodOfFailedJobIsRecoveredAsStopping(t *testing.T) {
	for run, stops := range map[string]bool{`{"result":{"reason":"DeadlineExceeded"}}`: true, `{}`: false} {
		w, p := newHarness(t, podmanager.Settings{Sources: []string{"file"}}), parsePod(t, "fill-0")
		p.UID, p.Labels = "uid", map[string]string{batchv1.JobNameLabel: "fill"}
		p.Annotations[apps.Annotation] = "Job/fill"
		var started []pod.Record
		for _, effect := range w.m.Handle(w.now, controller.StateRecovered{
			Pods:      []pod.Instance{{Submitted: p, Pod: p}},
			Workloads: map[string][]byte{"job/fill": []byte(`{"runs":{"fill":` + run + `}}`)},
		}) {
			if start, is := effect.(podmanager.Start); is {
				started = append(started, start.Record)
			}
		}
		require.Len(t, started, 1)
		require.Equal(t, stops, started[0].Stop != nil, run)
		require.Nil(t, started[0].Deletion())
	}
}
