package agent

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// lateCrashes has the image app:late, which serves for 35 seconds and then crashes, unless $VALUE is "a".
func lateCrashes() map[string]fakecri.Program {
	return map[string]fakecri.Program{"app:late": func(ctx context.Context, p *fakecri.Process) int {
		var crash <-chan time.Time
		if p.Env["VALUE"] != "a" {
			crash = time.After(35 * time.Second)
		}
		select {
		case <-crash:
			return 1
		case <-ctx.Done():
		case <-p.Terminated():
		}
		return 0
	}}
}

func TestReleaseOfValuesKeepsItsTrialInEveryPod(t *testing.T) {
	needs.Long(t)
	for name, prepare := range map[string]func(r *rolloutFixture){
		"restart-on-change": func(r *rolloutFixture) {
			r.mainContainer().Image = "app:late"
			r.web.Spec.Template.Annotations = map[string]string{pod.RestartOnChangeAnnotation: "true"}
		},
		"an image, and a value of another container": func(r *rolloutFixture) {
			spec := &r.web.Spec.Template.Spec
			spec.Containers = append(spec.Containers, corev1.Container{Name: "proxy", Image: "app:2", EnvFrom: r.mainContainer().EnvFrom})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRolloutsOf(t, 2, lateCrashes(), func(r *rolloutFixture) {
				r.setConfig("env", "a")
				r.setEnvFrom("env")
				prepare(r)
				r.apply()
				r.setConfig("env", "b")
				r.applyImage("late")
				require.Equal(r, "Trial", r.rollbackState())
				r.advance(8 * time.Minute)
				require.Equal(r, "Restored", r.rollbackState())
			})
		})
	}
}

func TestCrashLoopStaysAFailedRelease(t *testing.T) {
	needs.Long(t)
	for name, meanwhile := range map[string]func(r *rolloutFixture){
		"nothing changes": func(*rolloutFixture) {},
		"a label changes": func(r *rolloutFixture) {
			r.web.Spec.Template.Labels = apps.Merge(r.web.Spec.Template.Labels, map[string]string{"chart": "2"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRecreatedPod(t, lateCrashes(), func(r *rolloutFixture) {
				awaitTrial := func() {
					for i := 0; r.rollbackState() != "Trial"; i++ {
						require.Less(r, i, 40, "the state is %s", r.rollbackState())
						r.advance(10 * time.Second)
					}
				}
				r.onFailure(apps.OnFailureHold)
				r.apply()
				r.applyImage("late")
				r.advance(10 * time.Minute)
				awaitTrial()
				meanwhile(r)
				r.applyFor(15 * time.Minute)
				awaitTrial()
				outcomes, _ := r.a.loop.view.Outcomes()
				require.Equal(r, apps.RolloutFailed, outcomes[pod.Origin(r.web)].Result)

				r.onFailure(apps.OnFailureRollback)
				r.applyFor(10 * time.Second)
				r.expect(apps.ReasonRolledBack, "web-0=1")
			})
		})
	}
}
