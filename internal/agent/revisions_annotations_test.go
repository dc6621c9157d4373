package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// Earlier nodelet versions stored a manifest's pins, which the sources now drop.
func TestDroppingDeclaredPinsRestartsNothing(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		for _, annotations := range []map[string]string{{pod.PinsAnnotation: "mine"}, {}} {
			bare, job := newPod("bare"), jobOf("once", "tool:1")
			bare.Annotations, apis.TemplateOf(job).Annotations, r.web.Spec.Template.Annotations = annotations, annotations, annotations
			r.set = objects.Set{Pods: []*corev1.Pod{bare}, Workloads: []apps.Object{job}}
			r.applyFor(time.Minute)
			r.restart()
		}
		for _, name := range []string{"bare", "web-0", "once-0"} {
			require.Len(r, r.calls("StartContainer", name), 1, name)
		}
	})
}
