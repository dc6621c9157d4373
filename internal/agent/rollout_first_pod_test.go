package agent

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// A rollout that begins late in a second must not lose that second, although a status cuts its times to whole seconds.
func TestFirstPodIsTestedForThreeWholeSeconds(t *testing.T) {
	needs.Long(t)
	crashesAfter := func(d time.Duration) fakecri.Program {
		return func(_ context.Context, p *fakecri.Process) int { p.Sleep(d); return 1 }
	}
	programs := map[string]fakecri.Program{
		"app:late": crashesAfter(2700 * time.Millisecond), "log:1": crashesIn("", 0, 0), "log:late": crashesAfter(3700 * time.Millisecond),
	}
	setSidecar := func(r *rolloutFixture, image string) {
		const probe = "readinessProbe: {exec: {command: ['true']}, initialDelaySeconds: 1}"
		r.setSidecarSet("logs", selectsWeb+"containers: [{name: log, image: '"+image+"', "+probe+"}]")
	}
	for name, release := range map[string]func(r *rolloutFixture){
		"workload": func(r *rolloutFixture) { r.mainContainer().Image = "app:late" },
		"SidecarSet": func(r *rolloutFixture) {
			setSidecar(r, "log:late")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRolloutsOf(t, 2, programs, func(r *rolloutFixture) {
				r.setMaxUnavailable(1)
				r.web.Spec.Template.Labels = map[string]string{"app": "web"}
				setSidecar(r, "log:1")
				r.apply()
				r.advance(time.Until(time.Now().Truncate(time.Second).Add(1800 * time.Millisecond)))
				release(r)
				r.applyFor(20 * time.Second)
				stopped := []bool{len(r.calls("StopContainer", "web-0")) > 0, len(r.calls("StopContainer", "web-1")) > 0}
				require.ElementsMatch(r, []bool{true, false}, stopped)
			})
		})
	}
}

// The repetitions of its probe find the program ready, although no regular run would.
func TestReleaseThatFailsWithinAProbePeriodStopsNoServingPod(t *testing.T) {
	needs.Long(t)
	isStarted := &corev1.Probe{Exec: &corev1.ExecAction{Command: []string{"cat", "/started"}}}
	const starts, crashes, sickens = "sleep 1; touch /started; ", "sleep 8; exit 1", "sleep 3; rm /started; sleep 9999"
	for name, tt := range map[string]struct {
		startup, readiness *corev1.Probe
		then               string
	}{
		"readiness, crash": {readiness: isStarted, then: crashes},
		"startup, crash":   {startup: isStarted, then: crashes},
		"readiness, sick":  {readiness: isStarted, then: sickens},
		"both, sick":       {startup: isStarted, readiness: isStarted, then: sickens},
	} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				c := r.mainContainer()
				c.Image, c.StartupProbe, c.ReadinessProbe = "shell:1", tt.startup, tt.readiness
				c.Command = []string{"sh", "-c", starts + "sleep 9999"}
				r.applyFor(2 * time.Second)
				require.Equal(r, 1, r.a.Status(r.Context()).Workloads[0].Status.Ready)
				r.advance(time.Minute)

				c.Command = []string{"sh", "-c", starts + tt.then}
				r.applyFor(6 * time.Second)
				if tt.then == crashes {
					r.restart() // the early pass is stored as such
				}
				r.applyFor(2 * time.Minute)
				require.NotEmpty(r, r.calls("StartContainer", "web-surge"))
				require.Empty(r, r.calls("StopContainer", "web-0"))
			})
		})
	}
}
