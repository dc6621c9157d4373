package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// At most one instance of a name runs at a time, and only the latest version waits to replace it (INV-4).
func TestSameName(t *testing.T) {
	version := func(n string) *corev1.Pod {
		return changed(deaf("a"), func(p *corev1.Pod) { p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "V", Value: n}} })
	}
	value := func(s *stage) string {
		list := s.a.Pods(s.Context()).Items
		if len(list) == 0 {
			return "none"
		}
		require.Len(s, list, 1)
		return list[0].Spec.Containers[0].Env[0].Value
	}
	for _, c := range []struct {
		name  string
		steps func(s *stage)
		want  string
		boxes int // total created
	}{
		{"nobody is there: it starts", func(s *stage) { s.send("file", version("1")) }, "1", 1},
		{"one ends: the next waits for it", func(s *stage) {
			s.send("file", version("1"))
			s.send("file", version("2"))
			s.after(15 * time.Second)
			require.Equal(s, "1", value(s))
		}, "2", 2},
		{"newer version supersedes the pending one", func(s *stage) {
			s.send("file", version("1"))
			s.send("file", version("2"))
			s.send("file", version("3"))
		}, "3", 2},
		{"deleted pending version does not start", func(s *stage) {
			s.send("file", version("1"))
			s.send("file", version("2"))
			s.send("file")
		}, "none", 1},
		{"revert creates a new instance", func(s *stage) {
			s.send("file", version("1"))
			s.send("file", version("2"))
			s.send("file", version("1"))
		}, "1", 2},
		{"wait continues after an agent restart", func(s *stage) {
			s.send("file", version("1"))
			s.send("file", version("2"))
			s.restart()
			s.send("file", version("2"))
		}, "2", 2},
		{"unstarted predecessor causes no long wait", func(s *stage) {
			remove := s.cri.Inject(fakecri.Fault{RPC: "RunPodSandbox", Times: -1})
			s.send("file", version("1"))
			s.after(time.Minute)
			remove()
			s.send("file", version("2"))
			s.after(time.Second)
			require.Equal(s, "2", value(s))
		}, "2", 1},
		{"finished predecessor is replaced immediately", func(s *stage) {
			s.send("file", changed(version("1"), func(p *corev1.Pod) {
				p.Spec.RestartPolicy = corev1.RestartPolicyNever
				p.Spec.Containers[0].Command = []string{"true"}
			}))
			s.after(time.Minute)
			s.send("file", version("2"))
			s.after(time.Second)
			require.Equal(s, "2", value(s))
		}, "2", 2},
		{"pod with another name does not wait", func(s *stage) {
			s.send("file", version("1"))
			s.send("file", version("2"), newPod("b"))
			require.Contains(s, s.running(), "b main")
			s.send("file", version("2"))
		}, "2", 3},
		{"pod in another namespace does not wait", func(s *stage) {
			s.send("file", version("1"))
			other := changed(version("9"), func(p *corev1.Pod) { p.Namespace = "other" })
			s.send("file", version("2"), other)
			require.Len(s, s.running(), 2)
			s.send("file", version("2"))
		}, "2", 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			onStage(t, fakecri.Options{}, file, func(s *stage) {
				c.steps(s)
				s.after(2 * time.Minute)
				require.Equal(s, c.want, value(s))
				made := 0
				for _, call := range s.calls("RunPodSandbox", "") {
					if call.Err == nil {
						made++
					}
				}
				require.Equal(s, c.boxes, made)
			})
		})
	}
}
