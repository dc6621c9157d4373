package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// At most one pod with a given name runs at a time, and only the latest version waits to replace it (INV-4).
func TestSameName(t *testing.T) {
	needs.Long(t)
	version := func(n string) *corev1.Pod {
		return editedPod(podIgnoringTerm("a"), func(p *corev1.Pod) { p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "V", Value: n}} })
	}
	value := func(s *testAgent) string {
		list := s.a.Pods(s.Context()).Items
		if len(list) == 0 {
			return "none"
		}
		require.Len(s, list, 1)
		return list[0].Spec.Containers[0].Env[0].Value
	}
	for _, c := range []struct {
		name      string
		steps     func(s *testAgent)
		want      string
		sandboxes int // total created
	}{
		{"first pod starts immediately", func(s *testAgent) { s.send("file", version("1")) }, "1", 1},
		{"replacement waits for the terminating pod", func(s *testAgent) {
			s.send("file", version("1"))
			s.send("file", version("2"))
			s.advance(15 * time.Second)
			require.Equal(s, "1", value(s))
		}, "2", 2},
		{"newer version supersedes the pending one", func(s *testAgent) {
			s.send("file", version("1"))
			s.send("file", version("2"))
			s.send("file", version("3"))
		}, "3", 2},
		{"deleted pending version does not start", func(s *testAgent) {
			s.send("file", version("1"))
			s.send("file", version("2"))
			s.send("file")
		}, "none", 1},
		{"revert creates a new pod", func(s *testAgent) {
			s.send("file", version("1"))
			s.send("file", version("2"))
			s.send("file", version("1"))
		}, "1", 2},
		{"wait continues after an agent restart", func(s *testAgent) {
			s.send("file", version("1"))
			s.send("file", version("2"))
			s.restart()
			s.send("file", version("2"))
		}, "2", 2},
		{"pod that never started is replaced immediately", func(s *testAgent) {
			remove := s.cri.Inject(fakecri.Fault{RPC: "RunPodSandbox", Times: -1})
			s.send("file", version("1"))
			s.advance(time.Minute)
			remove()
			s.send("file", version("2"))
			s.advance(time.Second)
			require.Equal(s, "2", value(s))
		}, "2", 1},
		{"completed pod is replaced immediately", func(s *testAgent) {
			s.send("file", editedPod(version("1"), func(p *corev1.Pod) {
				p.Spec.RestartPolicy = corev1.RestartPolicyNever
				p.Spec.Containers[0].Command = []string{"true"}
			}))
			s.advance(time.Minute)
			s.send("file", version("2"))
			s.advance(time.Second)
			require.Equal(s, "2", value(s))
		}, "2", 2},
		{"pod with another name does not wait", func(s *testAgent) {
			s.send("file", version("1"))
			s.send("file", version("2"), newPod("b"))
			require.Contains(s, s.running(), "b main")
			s.send("file", version("2"))
		}, "2", 3},
		{"pod in another namespace does not wait", func(s *testAgent) {
			s.send("file", version("1"))
			other := editedPod(version("9"), func(p *corev1.Pod) { p.Namespace = "other" })
			s.send("file", version("2"), other)
			require.Len(s, s.running(), 2)
			s.send("file", version("2"))
		}, "2", 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
				c.steps(s)
				s.advance(2 * time.Minute)
				require.Equal(s, c.want, value(s))
				created := 0
				for _, call := range s.calls("RunPodSandbox", "") {
					if call.Err == nil {
						created++
					}
				}
				require.Equal(s, c.sandboxes, created)
			})
		})
	}
}
