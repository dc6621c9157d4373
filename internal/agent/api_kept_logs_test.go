package agent

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node/logs/kept"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func scriptPod(name, image, script string) *corev1.Pod {
	return editedPod(newPod(name), func(p *corev1.Pod) {
		p.Spec.Containers[0].Image = image
		withScript("trap 'exit 0' TERM; " + script)(p)
	})
}

func TestLogsOutliveTheirPodForSevenDays(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{LogFiles: true}, fileSource, func(s *testAgent) {
		s.send("file", scriptPod("a", "app:1", "echo old; sleep 9999 & wait"))
		s.advance(time.Hour)
		s.send("file", scriptPod("a", "app:2", "echo new; sleep 9999 & wait"))
		s.advance(time.Minute)
		const old = "==> pod shop/a, container main, image app:1, exit code 0 <==\nold\n"
		require.Equal(s, old+"==> pod shop/a, container main, image app:2, running <==\nnew\n", s.logHistory("a"))

		s.advance(time.Hour)
		s.send("file")
		s.advance(time.Minute)
		s.restart()
		s.send("file")
		const latest = "==> pod shop/a, container main, image app:2, exit code 0 <==\n"
		require.Equal(s, old+latest+"new\n", s.logHistory("a"))
		require.Equal(s, latest, s.logHistory("a", func(o *corev1.PodLogOptions) { o.SinceSeconds = new(int64(600)) }))
		require.Contains(s, s.logHistory("a", func(o *corev1.PodLogOptions) { o.Timestamps = true }), "Z new\n")
		require.Contains(s, s.logHistory("a", func(o *corev1.PodLogOptions) { o.Container = "side" }), `belongs to a container "side"`)
		require.NoError(s, filepath.WalkDir(s.cfg.PodLogsDir, func(path string, _ fs.DirEntry, err error) error {
			require.NotContains(s, filepath.Base(path), ".log", "a log collector would read it again")
			return err
		}))

		s.stop()
		time.Sleep(7*24*time.Hour - 30*time.Minute)
		s.start()
		s.advance(time.Minute)
		require.Equal(s, latest+"new\n", s.logHistory("a"))
		s.advance(40 * time.Minute)
		require.Equal(s, `no current or kept log belongs to "a"`, s.logHistory("a"))
	})
}

func TestEveryCrashOfALoopKeepsItsLogAndExitCode(t *testing.T) {
	crash := func(_ context.Context, p *fakecri.Process) int {
		p.Stdout("no newline")
		return int(p.Attempt) + 1
	}
	withAgent(t, fakecri.Options{LogFiles: true, Programs: map[string]fakecri.Program{"crash:1": crash}}, fileSource, func(s *testAgent) {
		s.send("file", editedPod(newPod("a"), func(p *corev1.Pod) { p.Spec.Containers[0].Image = "crash:1" }))
		s.advance(5 * time.Minute)
		var want strings.Builder
		for _, code := range "123456" {
			want.WriteString("==> pod shop/a, container main, image crash:1, exit code " + string(code) + " <==\nno newline\n")
		}
		require.Equal(s, want.String(), s.logHistory("a"))
		require.Len(s, s.logFiles("a"), 2, "the pod's own directory has no more logs than with the kubelet")
	})
}

func TestZeroKeepsNoLogsAndRemovesTheKeptLogs(t *testing.T) {
	for name, turnOff := range map[string]func(c *config.Configuration){
		"age":  func(c *config.Configuration) { c.KeptLogsMaxAge.Duration = 0 },
		"size": func(c *config.Configuration) { c.KeptLogsMaxSize = "0" },
	} {
		withAgent(t, fakecri.Options{LogFiles: true}, fileSource, func(s *testAgent) {
			runAndDelete := func() {
				s.send("file", scriptPod("a", "app:1", "echo text; sleep 9999 & wait"))
				s.advance(time.Minute)
				s.send("file")
				s.settle()
			}
			runAndDelete()
			require.Contains(s, s.logHistory("a"), "text")
			s.reloadWith(turnOff)
			runAndDelete()
			left, err := os.ReadDir(filepath.Join(s.cfg.PodLogsDir, kept.Dir))
			require.NoError(s, err)
			require.Empty(s, left, name)
		})
	}
}

func TestLogsOfDebugContainersAndClusterPodsAreNotKept(t *testing.T) {
	withAgent(t, fakecri.Options{LogFiles: true}, []string{"file", pod.ClusterSource}, func(s *testAgent) {
		const script = "echo text; sleep 9999 & wait"
		s.send("file", scriptPod("local", "app:1", script))
		s.send(pod.ClusterSource, editedPod(scriptPod("member", "app:1", script), func(p *corev1.Pod) {
			p.UID, p.Annotations = "member", map[string]string{pod.SourceAnnotation: pod.ClusterSource}
		}))
		s.advance(time.Minute)
		debugger := corev1.EphemeralContainerCommon{Name: "debugger", Image: "tools:1", Command: []string{"sh", "-c", "echo hunter2; sleep 9999"}}
		require.NoError(s, s.a.Inspection().AddDebugContainer(s.Context(), s.uid("local"), corev1.EphemeralContainer{EphemeralContainerCommon: debugger}))
		s.advance(time.Minute)
		text, err := s.log(logRequest("local", func(q *agentapi.LogRequest) { q.Container = "debugger" }))
		require.NoError(s, err)
		require.Equal(s, "hunter2\n", text)
		require.Contains(s, s.logHistory("member"), "text")

		s.send("file")
		s.send(pod.ClusterSource)
		s.advance(time.Minute)
		require.Equal(s, "==> pod shop/local, container main, image app:1, exit code 0 <==\ntext\n", s.logHistory("local"))
		left, err := os.ReadDir(filepath.Join(s.cfg.PodLogsDir, kept.Dir))
		require.NoError(s, err)
		require.Len(s, left, 1)
	})
}
