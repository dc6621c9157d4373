package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// terminationMessagePod has a container for each source of termination messages. The last one logs enough to cause a rotation, and
// exits once /out/go exists.
const terminationMessagePod = `
apiVersion: v1
kind: Pod
metadata: {name: messages}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  volumes: [{name: out, hostPath: {path: OUT}}]
  containers:
  - {name: file, image: "nodelet.local/busybox:1", command: [sh, -c, "echo log; echo -n file > /dev/termination-log; exit 1"], terminationMessagePolicy: FallbackToLogsOnError}
  - {name: log, image: "nodelet.local/busybox:1", command: [sh, -c, "echo out; echo -n err >&2; exit 1"], terminationMessagePolicy: FallbackToLogsOnError}
  - {name: succeeds, image: "nodelet.local/busybox:1", command: [sh, -c, "echo out"], terminationMessagePolicy: FallbackToLogsOnError}
  - {name: policy, image: "nodelet.local/busybox:1", command: [sh, -c, "echo out; exit 1"]}
  - {name: absent, image: "nodelet.local/busybox:1", command: [/no/such/file], terminationMessagePolicy: FallbackToLogsOnError}
  - name: verbose
    image: nodelet.local/busybox:1
    command: [sh, -c, "seq 100000; until [ -e /out/go ]; do sleep 0.1; done; echo last; exit 4"]
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts: [{name: out, mountPath: /out}]
`

// TestRealTerminationMessages reads messages from files, from logs, and from the rotated log of a container that exited
// while the agent was down.
func TestRealTerminationMessages(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.configure("containerLogMaxSize: 100k\ncontainerLogMonitorInterval: 3s\n")
		n.start()
		n.apply("messages", terminationMessagePod)
		message := func(p *corev1.Pod, name string) string {
			for _, s := range p.Status.ContainerStatuses {
				if s.Name == name && s.State.Terminated != nil {
					return s.State.Terminated.Message
				}
			}
			return "not terminated"
		}
		check := func(p *corev1.Pod) {
			t.Helper()
			require.Equal(t, "file", message(p, "file"))
			require.ElementsMatch(t, []string{"out", "err"}, strings.Fields(strings.ReplaceAll(message(p, "log"), "err", "err ")))
			require.Empty(t, message(p, "succeeds"))
			require.Empty(t, message(p, "policy"))
			require.Contains(t, message(p, "absent"), "/no/such/file")
			require.NotContains(t, message(p, "absent"), "cannot read", "a container that never started has no log to read")
		}
		p := n.await("messages", "all but one container terminated", func(p *corev1.Pod) bool {
			ended := 0
			for _, s := range p.Status.ContainerStatuses {
				if s.State.Terminated != nil {
					ended++
				}
			}
			return ended == 5
		})
		check(&p)
		// containerd 1.6 may drop what it has not yet read when a container exits.
		n.eventually("the large log is written", func() bool {
			return strings.TrimSpace(n.output("logs", "messages", "-c", "verbose", "--tail", "1")) == "100000"
		})
		n.eventually("the log is rotated", func() bool { return len(n.logSegments("messages", "verbose")) > 1 })
		n.kill()
		require.NoError(t, os.WriteFile(filepath.Join(n.outDir, "go"), nil, 0o600))
		task := containerID(&p, "verbose")
		n.eventually("the container has exited", func() bool {
			return !strings.Contains(ctr(t, c, "tasks", "ls"), task)
		})
		n.start()
		p = n.await("messages", "failed", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed })
		check(&p)
		lines := strings.Split(strings.TrimSuffix(message(&p, "verbose"), "\n"), "\n")
		require.Len(t, lines, 80, "the message spans the rotation; the current file has only one line")
		require.Equal(t, []string{"99999", "100000", "last"}, lines[77:])
	})
}

// TestRealCrashLoopTerminationMessage: a crash-looping container shows its latest termination message, also after an agent
// restart.
func TestRealCrashLoopTerminationMessage(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("crash", `
apiVersion: v1
kind: Pod
metadata: {name: crash}
spec:
  volumes: [{name: out, hostPath: {path: OUT}}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "echo x >> /out/crash; echo end $(wc -l < /out/crash); exit 1"]
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts: [{name: out, mountPath: /out}]
`)
		last := func(p *corev1.Pod) string {
			if len(p.Status.ContainerStatuses) == 0 || p.Status.ContainerStatuses[0].LastTerminationState.Terminated == nil {
				return ""
			}
			return p.Status.ContainerStatuses[0].LastTerminationState.Terminated.Message
		}
		p := n.await("crash", "backs off after the second crash", func(p *corev1.Pod) bool {
			waiting := p.Status.ContainerStatuses
			return restarts(p, "main") == 1 && waiting[0].State.Waiting != nil && waiting[0].State.Waiting.Reason == "CrashLoopBackOff"
		})
		require.Equal(t, "end 2\n", last(&p))
		n.kill()
		n.start()
		n.eventually("the agent responds", func() bool { return n.pods() != nil })
		// The last status before the kill may not have been stored, so wait for the first relist.
		n.await("crash", "shows the second message", func(p *corev1.Pod) bool { return last(p) == "end 2\n" })
		n.await("crash", "shows the third message", func(p *corev1.Pod) bool { return last(p) == "end 3\n" })
	})
}
