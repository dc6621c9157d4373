package agent

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/needs"
)

// expectNoFailedRequest checks for some time that the Service has endpoints, and that all of them listen.
func (f *serverFixture) expectNoFailedRequest(period time.Duration) {
	f.Helper()
	for range period / time.Second {
		f.advance(time.Second)
		endpoints := f.a.components.Services.States()[0].Endpoints
		require.NotEmpty(f, endpoints)
		for _, e := range endpoints {
			listens := func(id string) bool { return len(f.socketsOf(id)) > 0 }
			require.True(f, slices.ContainsFunc(f.a.components.runningContainers(e.UID), listens), "%s gets traffic", e.Name)
		}
	}
}

func TestTrafficFollowsThePodThatListens(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		replicas int32
		served   time.Duration
	}{
		"surge":                     {1, time.Minute},
		"before the periodic check": {2, 22 * time.Second},
		"no surge":                  {4, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, c.replicas, func(f *serverFixture) {
				f.advance(3 * time.Second)
				f.applyFor(c.served)
				f.release("2", 0)
				f.expectNoFailedRequest(10 * time.Second)
				require.Contains(f, f.rollout("web").Message, "to listen on the target port of its Service")
				for _, p := range f.a.components.Services.States()[0].SelectedPods {
					require.True(f, p.Ready, "as in Kubernetes")
				}
				f.expectNoFailedRequest(25 * time.Second)
				f.restart()
				f.applyFor(0)
				f.expectNoFailedRequest(90 * time.Second)
				require.Equal(f, apps.ReasonAvailable, f.rollout("web").Reason)
				f.reads.Store(0)
				f.advance(time.Minute)
				require.Zero(f, f.reads.Load(), "the rollout is over")
			})
		})
	}
}

func TestReleaseThatNeverListensFails(t *testing.T) {
	needs.Long(t)
	for _, tag := range []string{"silent", "loopback", "moved"} {
		for maxUnavailable, serving := range [][]string{{"web-0=1", "web-surge=" + tag}, {"web-0=1"}} {
			withServer(t, 1, func(f *serverFixture) {
				f.web.Spec.ProgressDeadlineSeconds = new(int32(60))
				f.setMaxUnavailable(int32(maxUnavailable))
				f.apply()
				f.release(tag, 3*time.Minute)
				f.expect(apps.ReasonRolledBack, serving...)
				require.Contains(f, f.rollout("web").Message, "did not listen on the target port of its Service within 1m0s")
				f.release("2", 90*time.Second)
				f.expect(apps.ReasonAvailable, "web-0=2")
			})
		}
	}
}

func TestNextReleaseDoesNotPromoteAReleaseThatNeverListened(t *testing.T) {
	withServer(t, 1, func(f *serverFixture) {
		f.setMaxUnavailable(1)
		f.apply()
		f.release("silent", time.Minute)
		f.release("bad", time.Minute)
		f.expect(apps.ReasonRolledBack, "web-0=1")
	})
}

func TestWhichReleasesWaitForAListener(t *testing.T) {
	needs.Long(t)
	probe := &corev1.Probe{Exec: &corev1.ExecAction{Command: []string{"true"}}}
	for name, c := range map[string]struct {
		from, to      string
		hidden        bool
		edit          func(f *serverFixture)
		waits, surges bool
	}{
		"the target port moves too": {from: "1", to: "moved", edit: func(f *serverFixture) { f.setTargetPort(81) }, waits: true, surges: true},
		"only an exporter has a probe": {from: "1", to: "2", waits: true, surges: true, edit: func(f *serverFixture) {
			f.mainContainer().Ports = []corev1.ContainerPort{{ContainerPort: 80}}
			spec := &f.web.Spec.Template.Spec
			spec.Containers = append(spec.Containers, corev1.Container{Name: "exporter", Image: "exporter:1", ReadinessProbe: probe})
		}},
		"the sockets cannot be read": {from: "1", to: "silent", hidden: true, surges: true},
		"the Service has only UDP ports": {from: "silent", to: "2", surges: true, edit: func(f *serverFixture) {
			f.setPort(corev1.ProtocolUDP, 53)
		}},
		"the release removes the Service":    {from: "1", to: "silent", edit: func(f *serverFixture) { f.set.Objects = nil }},
		"the previous version had no socket": {from: "silent", to: "2"},
		"a startup probe shows the start": {from: "silent", to: "2", surges: true, edit: func(f *serverFixture) {
			f.mainContainer().StartupProbe = probe
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, 1, func(f *serverFixture) {
				f.hidden.Store(c.hidden)
				f.release(c.from, time.Minute)
				if c.edit != nil {
					c.edit(f)
				}
				processes := f.release(c.to, 19*time.Second)
				require.Equal(f, c.surges, strings.Contains(processes, "+web-surge"), processes)
				require.Equal(f, c.waits, !strings.Contains(processes, "+web-0"), processes)
				f.advance(2 * time.Minute)
				f.expect(apps.ReasonAvailable, "web-0="+c.to)
			})
		})
	}
}

func TestCorrectedTargetPortCompletesTheRelease(t *testing.T) {
	withServer(t, 1, func(f *serverFixture) {
		f.apply()
		f.release("moved", 11*time.Minute)
		f.setTargetPort(81)
		f.applyFor(time.Minute)
		f.expect(apps.ReasonAvailable, "web-0=moved")
	})
}
