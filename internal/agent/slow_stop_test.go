package agent

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestSlowStopDoesNotCountAgainstTheDeadline(t *testing.T) {
	needs.Long(t)
	programs := map[string]fakecri.Program{"app:1": func(ctx context.Context, p *fakecri.Process) int {
		select {
		case <-ctx.Done():
		case <-p.Terminated():
			p.Sleep(100 * time.Second)
		}
		return 0
	}}
	for name, edit := range map[string]func(spec *appsv1.DeploymentSpec){
		"swap":                       func(*appsv1.DeploymentSpec) {},
		"swap beside a quick change": func(spec *appsv1.DeploymentSpec) { spec.Template.Spec.Containers[1].Image = "other:2" },
		"new pod":                    func(spec *appsv1.DeploymentSpec) { spec.Template.Spec.Hostname = "web" },
		"Recreate":                   func(spec *appsv1.DeploymentSpec) { spec.Strategy = appsv1.DeploymentStrategy{Type: "Recreate"} },
	} {
		t.Run(name, func(t *testing.T) {
			withRolloutsOf(t, 2, programs, func(r *rolloutFixture) {
				spec := &r.web.Spec.Template.Spec
				r.web.Spec.ProgressDeadlineSeconds, spec.TerminationGracePeriodSeconds = new(int32(60)), new(int64(200))
				spec.Containers = append(spec.Containers, corev1.Container{Name: "other", Image: "app:2"})
				r.apply()
				edit(&r.web.Spec)
				r.applyImage("2")
				for range 45 {
					require.Contains(r, []string{apps.ReasonUpdating, apps.ReasonAvailable}, r.rollout("web").Reason, r.rollout("web").Message)
					r.advance(5 * time.Second)
				}
				require.Equal(r, apps.ReasonAvailable, r.rollout("web").Reason)
			})
		})
	}
}
