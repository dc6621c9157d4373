package agent

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestReasonNamesTheCause(t *testing.T) {
	needs.Long(t)
	failing := execProbe("sh", "-c", "echo no database; exit 1")
	for want, edit := range map[string]func(spec *corev1.PodSpec, c *corev1.Container){
		"^liveness probe failed: no database, so main was stopped$": func(_ *corev1.PodSpec, c *corev1.Container) { c.LivenessProbe = failing },
		"^startup probe failed: no database":                        func(_ *corev1.PodSpec, c *corev1.Container) { c.StartupProbe = failing },
		"^readiness probe is not passing .exec.: no database$":      func(_ *corev1.PodSpec, c *corev1.Container) { c.ReadinessProbe = failing },
		"^liveness probe cannot run: .{0,40}curl":                   func(_ *corev1.PodSpec, c *corev1.Container) { c.LivenessProbe = execProbe("curl") },
		"^PostStart hook failed": func(_ *corev1.PodSpec, c *corev1.Container) {
			c.Lifecycle = &corev1.Lifecycle{PostStart: &corev1.LifecycleHandler{Exec: failing.Exec}}
		},
		"^main exited with code 1: no database$": func(_ *corev1.PodSpec, c *corev1.Container) { c.Command = failing.Exec.Command },
		"^main exited with code 0; keep":         func(_ *corev1.PodSpec, c *corev1.Container) { c.Command = []string{"true"} },
		"^init container wait has not finished: no database$": func(spec *corev1.PodSpec, _ *corev1.Container) {
			spec.InitContainers = []corev1.Container{{Name: "wait", Image: "app:1", Command: []string{"sh", "-c", "echo no database; sleep 999"}}}
		},
		"^side exited with code 1: no database$": func(spec *corev1.PodSpec, _ *corev1.Container) {
			spec.InitContainers = []corev1.Container{{
				Name: "side", Image: "app:1", RestartPolicy: new(corev1.ContainerRestartPolicyAlways),
				Command: []string{"sh", "-c", "sleep 1; echo no database; exit 1"},
			}}
		},
		"^Secret shop/db does not exist": func(_ *corev1.PodSpec, c *corev1.Container) {
			c.EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{Name: "db"}}}
		},
	} {
		t.Run(want, func(t *testing.T) {
			withAgent(t, fakecri.Options{LogFiles: true}, fileSource, func(s *testAgent) {
				p := &corev1.Pod{ObjectMeta: metaOf("web"), Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: "app:1"}}}}
				edit(&p.Spec, &p.Spec.Containers[0])
				s.send("file", p)
				s.advance(25 * time.Second)
				require.Regexp(s, want, s.why())
				require.NotContains(s, fmt.Sprint(s.a.Pods(s.Context()).Items[0].Annotations), "no database", "other clients may not read logs")
			})
		})
	}
}

func TestKillForMemoryLeavesATrace(t *testing.T) {
	killed := false
	once := func(_ context.Context, p *fakecri.Process) int {
		if !killed {
			killed = true
			p.OutOfMemory()
			return 137
		}
		<-p.Terminated()
		return 0
	}
	withAgent(t, fakecri.Options{Programs: map[string]fakecri.Program{"app:1": once}}, fileSource, func(s *testAgent) {
		limits := corev1.ResourceRequirements{Limits: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("32Mi")}}
		main := corev1.Container{Name: "main", Image: "app:1", Resources: limits}
		s.send("file", &corev1.Pod{ObjectMeta: metaOf("web"), Spec: corev1.PodSpec{Containers: []corev1.Container{main}}})
		s.advance(time.Minute)
		require.Equal(s, "last restart: out of memory (OOMKilled): raise the memory limit of main, which is 32Mi", s.why())
		require.Len(s, s.eventsWithReason("web", "OOMKilled"), 1)
		s.advance(time.Hour)
		require.Empty(s, s.why())
		s.send("file")
		s.advance(time.Minute)
	})
}

func TestReasonNamesAnUnreachableRuntime(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file")
		s.cri.Inject(fakecri.Fault{Times: -1, Err: grpcstatus.Error(codes.Unavailable, "connection refused")})
		s.send("file", newPod("web"))
		s.advance(3 * time.Second)
		require.Regexp(s, "runtime|connection refused", s.why())
	})
}
