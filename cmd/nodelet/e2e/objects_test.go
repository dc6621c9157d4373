package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const envFromObjectsPod = `
apiVersion: v1
kind: Pod
metadata: {name: reads}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: out, hostPath: {path: OUT}}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "echo $A-$B_USER-$C >> /out/env; trap 'exit 0' TERM; sleep 100000 & wait"]
    envFrom: [{prefix: B_, secretRef: {name: login}}]
    env:
    - {name: A, valueFrom: {configMapKeyRef: {name: settings, key: a}}}
    - {name: C, valueFrom: {configMapKeyRef: {name: none, key: c, optional: true}}}
    volumeMounts: [{name: out, mountPath: /out}]
`

// TestRealObjects: environment variables come from ConfigMaps and Secrets, which may be created after the pod and
// remain available after an agent restart.
func TestRealObjects(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("reads", envFromObjectsPod)
		missing := func(what string) func(p *corev1.Pod) bool {
			return func(p *corev1.Pod) bool {
				if len(p.Status.ContainerStatuses) == 0 {
					return false
				}
				w := p.Status.ContainerStatuses[0].State.Waiting
				return w != nil && w.Reason == "CreateContainerConfigError" && strings.Contains(w.Message, what)
			}
		}
		n.await("reads", "the Secret is missing", missing("refers to Secret default/login, which does not exist"))
		n.apply("login", "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData: {USER: bob}\n")
		n.await("reads", "the ConfigMap is missing", missing("refers to ConfigMap default/settings, which does not exist"))
		n.apply("settings", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata: {a: one}\n")
		p := n.awaitReady("reads")
		n.awaitOutputLines("env", "one-bob-")

		n.kill()
		n.start()
		n.awaitReady("reads")
		require.Equal(t, "main restarted\n", n.output("restart", "reads"))
		n.awaitOutputLines("env", "one-bob-", "one-bob-")
		n.apply("settings", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata: {a: two}\n")
		n.eventually("a restarted container gets the new value", func() bool {
			n.output("restart", "reads")
			ran := n.podOutput("env")
			return ran[len(ran)-1] == "two-bob-"
		})
		after := n.awaitReady("reads")
		require.Equal(t, p.UID, after.UID)
	})
}
