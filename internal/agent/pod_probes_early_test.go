package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// The tests of this file let a probe pass between two regular runs, as a temporary server does (INV-50).

// slowProbe is fileProbe with regular runs a minute apart.
func slowProbe(file string) *corev1.Probe {
	probe := fileProbe(file)
	probe.PeriodSeconds = 60
	return probe
}

func TestEarlyStartupPassOnlyBringsTraffic(t *testing.T) {
	for _, agentRestarts := range []bool{false, true} {
		withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
			p := editedPod(probedPod("a"), func(p *corev1.Pod) { p.Spec.Containers[0].StartupProbe = slowProbe("/up") })
			s.send("file", p)
			s.advance(time.Second)
			id := s.containerID("a", "main")
			s.touch("a", "main", "/up", "/ready")
			s.advance(40 * time.Second)
			require.True(s, s.ready("a"))
			require.Equal(s, apps.RolloutProgressing, s.rollout("a").Phase)

			s.remove("a", "main", "/up")
			s.remove("a", "main", "/ready")
			if agentRestarts {
				s.restart()
				s.send("file", p)
			}
			s.advance(20 * time.Second)
			require.False(s, *s.getPod("a").Status.ContainerStatuses[0].Started)
			require.False(s, s.ready("a"))
			require.Zero(s, s.execs("a", "/alive"))

			s.touch("a", "main", "/up", "/alive")
			s.advance(20 * time.Second)
			require.True(s, *s.getPod("a").Status.ContainerStatuses[0].Started)
			require.False(s, s.ready("a"), "the readiness of the temporary server is forgotten")
			s.touch("a", "main", "/ready")
			s.advance(time.Minute)
			require.True(s, s.ready("a"))
			require.Equal(s, apps.RolloutComplete, s.rollout("a").Phase)
			require.NotZero(s, s.execs("a", "/alive"))
			require.Equal(s, id, s.containerID("a", "main"))
		})
	}
}

func TestEarlyPassStartsNoLaterContainer(t *testing.T) {
	for name, edit := range map[string]func(*corev1.Pod){
		"native sidecar": func(p *corev1.Pod) {
			p.Spec.InitContainers = []corev1.Container{
				{Name: "side", Image: "side:1", RestartPolicy: new(corev1.ContainerRestartPolicyAlways), StartupProbe: slowProbe("/up")},
			}
		},
		"launch priority": func(p *corev1.Pod) {
			priority := []corev1.EnvVar{{Name: pod.LaunchPriorityEnv, Value: "1"}}
			p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: "side", Image: "side:1", Env: priority, ReadinessProbe: slowProbe("/up")})
		},
	} {
		withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
			s.send("file", editedPod(newPod("a"), edit))
			s.advance(time.Second)
			s.touch("a", "side", "/up")
			s.advance(58 * time.Second)
			require.Equal(s, []string{"a side"}, s.running(), name)
			isInitialized := s.condition("a", corev1.PodInitialized).Status == corev1.ConditionTrue
			require.Equal(s, name == "launch priority", isInitialized, name)
			s.advance(2 * time.Second)
			require.Equal(s, []string{"a main", "a side"}, s.running(), name)
		})
	}
}

func TestServiceHoldsRefusalsUntilRegularPass(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		p := editedPod(selectedPod("a"), func(p *corev1.Pod) { p.Spec.Containers[0].ReadinessProbe = slowProbe("/ready") })
		service := &corev1.Service{ObjectMeta: metaOf("web"), Spec: corev1.ServiceSpec{
			Type: corev1.ServiceTypeClusterIP, Selector: p.Labels, Ports: []corev1.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 80}},
		}}
		s.sendSet(objects.Set{Source: objects.FileSource, Pods: []*corev1.Pod{p}, Objects: []objects.Object{service}})
		s.advance(time.Second)
		s.touch("a", "main", "/ready")
		for _, isHeld := range []bool{true, false} {
			s.advance(40 * time.Second)
			state := s.a.components.Services.States()[0]
			require.Len(s, state.Endpoints, 1)
			require.Equal(s, isHeld, state.DelaysRefusals())
		}
	})
}

func TestEarlyPassAdvancesNoSidecarSet(t *testing.T) {
	const probe = "readinessProbe: {exec: {command: [cat, /ready]}, periodSeconds: 60}"
	for name, tt := range map[string]struct{ fields, old, next, images string }{
		"cold": {"", "proxy", "proxy", "main=app:1 proxy=proxy:2"},
		"hot":  {hotProxy, "proxy-1", "proxy-2", "main=app:1 proxy-1=proxy:1 proxy-2=proxy:2"},
	} {
		withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
			send := func(image string) {
				set := s.newSidecarSet("mesh", "selector: {matchLabels: {app: web}}\ncontainers: [{name: proxy, "+tt.fields+"image: \""+image+"\", "+probe+"}]")
				s.sendWithSidecarSets([]*kruise.SidecarSet{set}, selectedPod("a"))
				s.advance(2 * time.Second)
			}
			send("proxy:1")
			s.touch("a", tt.old, "/ready")
			s.advance(2 * time.Minute)
			send("proxy:2")
			s.touch("a", tt.next, "/ready")
			s.advance(55 * time.Second)
			require.True(s, s.ready("a"), name)
			require.Equal(s, tt.images, s.images("a"), name)
			require.Equal(s, "Updating", s.sidecarSetState("mesh").Pods[0].State, name)
			s.advance(30 * time.Second)
			require.Equal(s, "Updated", s.sidecarSetState("mesh").Pods[0].State, name)
		})
	}
}
