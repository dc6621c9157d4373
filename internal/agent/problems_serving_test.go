package agent

import (
	"context"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func webService(name string, targetPorts ...int32) *corev1.Service {
	s := &corev1.Service{ObjectMeta: metaOf(name)}
	s.Spec.Type, s.Spec.Selector = corev1.ServiceTypeClusterIP, map[string]string{"app": "web"}
	for _, port := range targetPorts {
		s.Spec.Ports = append(s.Spec.Ports, corev1.ServicePort{Protocol: corev1.ProtocolTCP, Port: port, TargetPort: intstr.FromInt32(port)})
	}
	return s
}

func TestServicesDecideWhetherThePreviousVersionServes(t *testing.T) {
	needs.Long(t)
	const (
		serving = "the previous version is serving (1 of 1 pods are ready)"
		down    = "the application is down (shop/service/web refuses every connection)"
	)
	udp, headless, ignored := webService("web", 53, 9090), webService("peers", 81), webService("web", 9090)
	udp.Spec.Ports[0].Protocol, headless.Spec.ClusterIP = corev1.ProtocolUDP, corev1.ClusterIPNone
	ignored.Annotations[pod.IgnoreProblemsAnnotation] = apps.ProblemNotListening
	for name, tt := range map[string]struct {
		services []objects.Object
		want     string
	}{
		"worker":          {nil, serving},
		"unused port":     {[]objects.Object{webService("web", 80, 9090)}, serving},
		"UDP":             {[]objects.Object{udp}, serving},
		"ignored":         {[]objects.Object{ignored}, serving},
		"nothing listens": {[]objects.Object{webService("web", 81), headless}, down},
		"one of two Services": {
			[]objects.Object{webService("web", 80), webService("metrics", 9090)},
			"1 of 1 pods are ready, but shop/service/metrics refuses every connection",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, 1, func(f *serverFixture) {
				f.set.Objects = tt.services
				f.apply()
				f.release("bad", 4*time.Minute)
				require.Contains(f, f.cause(apps.ProblemReleaseFailed), tt.want)
				require.Contains(f, f.rollout("web").Message, tt.want)
				require.Equal(f, tt.want == serving, f.rollout("web").Serving.Previous)
			})
		})
	}
}

func TestNoProblemSaysServingAfterThePortHasClosed(t *testing.T) {
	needs.Long(t)
	for name, fail := range map[string]func(c chartFixture){
		"release": func(c chartFixture) { c.mainContainer().Image = "app:bad" },
		"hook":    func(c chartFixture) { c.release("2", "bad") },
		"waiting": func(c chartFixture) { c.setEnvFrom("absent") },
		"sidecar": func(c chartFixture) {
			c.set.SidecarSets = []*kruise.SidecarSet{c.newSidecarSet("logs", coldUpgradeSpec("app:bad"))}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withChart(t, func(c chartFixture) {
				var closed atomic.Bool
				c.listeners = func(context.Context, string) ([]netip.AddrPort, error) {
					if closed.Load() {
						return nil, nil
					}
					return []netip.AddrPort{netip.MustParseAddrPort("0.0.0.0:80")}, nil
				}
				c.restart()
				c.web.Spec.Template.Labels, c.set.Objects = map[string]string{"app": "web"}, []objects.Object{webService("web", 80)}
				c.set.SidecarSets = []*kruise.SidecarSet{c.newSidecarSet("logs", coldUpgradeSpec("side:1"))}
				c.applyFor(20 * time.Minute)
				fail(c)
				c.applyFor(30 * time.Minute)
				require.Contains(c, c.a.Problems()[0].Cause, "is serving")
				closed.Store(true)
				c.advance(recheckPeriod + monitorPeriod)
				require.Contains(c, c.a.Problems()[0].Cause, "the application is down (shop/service/web refuses every connection)")
				require.True(c, c.a.Problems()[0].Down)
			})
		})
	}
}

func TestCorrectionThatServesIsNotCalledDown(t *testing.T) {
	var starts atomic.Int32
	exitsOnce := func(_ context.Context, p *fakecri.Process) int {
		if starts.Add(1) > 1 {
			p.Sleep(time.Hour)
		}
		return 1
	}
	withRolloutsOf(t, 1, map[string]fakecri.Program{"app:fix": exitsOnce}, func(r *rolloutFixture) {
		r.web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
		r.web.Annotations["nodelet.dev/on-failure"] = "Hold"
		r.mainContainer().ReadinessProbe = readyAfter(5)
		chat := r.openInbox()
		r.mainContainer().Image = "app:bad"
		r.applyFor(3 * time.Minute)
		require.Equal(r, []string{"edge: shop/deployment/web is down"}, headlines(chat.take("chat")))

		r.mainContainer().Image = "app:fix"
		r.applyFor(time.Minute)
		r.reloadWith(func(c *config.Configuration) { c.NotificationURL = "http://chat/OTHER" })
		r.advance(monitorPeriod)
		r.restart()
		r.applyFor(3 * time.Minute)
		texts := chat.take("chat")
		require.Len(r, texts, 2)
		require.Contains(r, texts[0], "the application is serving (1 of 1 pods are ready); it has failed, and a new attempt")
		require.NotContains(r, strings.Join(texts, "\n"), "down")
	})
}

func TestHealthyRunDoesNotReviveJobFailed(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.cri.Inject(fakecri.Fault{RPC: "RunPodSandbox", Times: -1, Mode: fakecri.Slow, Delay: 15 * time.Second})
		run := func(task string) {
			c.put(&batchv1.CronJob{ObjectMeta: metaOf("tick"), Spec: batchv1.CronJobSpec{
				Schedule: "* * * * *", JobTemplate: batchv1.JobTemplateSpec{Spec: c.taskSpec(task)},
			}})
			c.applyFor(3 * time.Minute)
		}
		run("bad")
		require.Equal(c, "JobFailed shop/cronjob/tick", c.problems())
		run("good")
		c.expectNoProblem(5 * time.Minute)
		require.Empty(c, c.a.Notices())
	})
}

func TestHealthyReleaseRevivesNoProblem(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		c.mainContainer().ReadinessProbe = readyAfter(20)
		c.mainContainer().Image = "app:bad"
		c.apply()
		c.setEnvFrom("absent")
		c.applyFor(8 * time.Minute)
		require.ElementsMatch(c, []string{"UpdateWaiting shop/deployment/web", "Unavailable shop/deployment/web"},
			strings.Split(c.problems(), ", "))
		c.setConfig("absent", "a")
		c.applyImage("1")

		c.setHook("migrate", "pre-upgrade", 0, "m")
		c.mainContainer().Image = "app:2"
		c.applyFor(0)
		c.expectNoProblem(2 * time.Minute)
		c.expect(apps.ReasonAvailable, "web-0=2a")
	})
}
