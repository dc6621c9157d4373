package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// A pod that violates the enforced level stays pending with a reason, and starts when the level is relaxed. Running
// pods are unaffected, even after an agent restart.
func TestPodSecurity(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		old, later := editedPod(newPod("old"), hostNetwork), editedPod(newPod("later"), hostNetwork)
		s.send("file", old)
		s.reloadWith(enforce("baseline"))
		s.send("file", old, later, newPod("plain"))
		require.Equal(s, []string{"old main", "plain main"}, s.running())
		pending := s.getPod("later").Status
		require.Equal(s, corev1.PodPending, pending.Phase)
		require.Equal(s, "PodSecurity", pending.Reason)
		require.Equal(s, "it violates the Pod Security Standard baseline, which the node's podSecurity.enforce requires: host namespaces (hostNetwork=true)", pending.Message)
		s.advance(time.Minute)
		s.restart()
		s.send("file", old, later, newPod("plain"))
		s.advance(time.Minute)
		require.Equal(s, []string{"old main", "plain main"}, s.running())
		require.Empty(s, s.stopTimeouts(""))
		s.reloadWith(enforce("restricted"))
		require.Len(s, s.running(), 2)
		s.reloadWith(enforce(""))
		require.Equal(s, []string{"later main", "old main", "plain main"}, s.running())
	})
}

// A rejected version does not terminate the running one, and replaces it once the policy allows.
func TestPodSecurityChange(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.reloadWith(enforce("baseline"))
		s.send("file", newPod("a"))
		violating := editedPod(newPod("a"), hostNetwork)
		s.send("file", violating)
		s.advance(time.Minute)
		s.restart()
		s.send("file", violating)
		s.advance(time.Minute)
		require.Equal(s, []string{"a main"}, s.running())
		require.False(s, s.getPod("a").Spec.HostNetwork)
		require.Empty(s, s.stopTimeouts(""))
		require.Equal(s, 2, s.eventCounts("a")["PodSecurity"], "one event per agent start")
		s.reloadWith(enforce("privileged"))
		s.advance(10 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
		require.True(s, s.getPod("a").Spec.HostNetwork)
	})
}

// In-place updates are checked too. A pod that predates the policy may keep its violations, but not add new ones.
func TestPodSecurityInPlace(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		old := editedPod(newPod("old"), hostNetwork)
		s.send("file", old)
		s.reloadWith(enforce("baseline"))
		s.send("file", old, newPod("a"))
		debug := func(name string, privileged bool) func(*corev1.Pod) {
			return func(p *corev1.Pod) {
				p.Spec.EphemeralContainers = append(p.Spec.EphemeralContainers, corev1.EphemeralContainer{
					Name: name, Image: "app:1", SecurityContext: &corev1.SecurityContext{Privileged: &privileged},
				})
			}
		}
		old = editedPod(old, debug("plain", false))
		s.send("file", old, newPod("a"))
		s.advance(time.Minute)
		require.Equal(s, []string{"a main", "old main", "old plain"}, s.running())
		s.send("file", editedPod(old, debug("mighty", true)), editedPod(newPod("a"), debug("mighty", true)))
		s.advance(time.Minute)
		require.Equal(s, []string{"a main", "old main", "old plain"}, s.running())
		require.Equal(s, 1, s.eventCounts("a")["PodSecurity"])
		s.reloadWith(enforce(""))
		s.advance(time.Minute)
		require.Equal(s, []string{"a main", "a mighty", "old main", "old mighty", "old plain"}, s.running())
	})
}

// The warn level admits the pod and records a warning.
func TestPodSecurityWarns(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.reloadWith(func(c *config.Configuration) { c.PodSecurity.Warn = "baseline" })
		s.send("file", editedPod(newPod("a"), hostNetwork), newPod("b"))
		require.Len(s, s.running(), 2)
		require.Contains(s, s.events("a"), "PodSecurity The pod would violate the Pod Security Standard baseline: host namespaces (hostNetwork=true)")
		require.Zero(s, s.eventCounts("b")["PodSecurity"])
	})
}

// A pod with an unsafe sysctl stays pending until the sysctl is allowed.
func TestUnsafeSysctl(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", editedPod(newPod("a"), func(p *corev1.Pod) {
			p.Spec.SecurityContext = &corev1.PodSecurityContext{Sysctls: []corev1.Sysctl{{Name: "net.core.somaxconn", Value: "99"}}}
		}))
		require.Empty(s, s.running())
		require.Equal(s, "SysctlForbidden", s.getPod("a").Status.Reason)
		s.reloadWith(func(c *config.Configuration) { c.AllowedUnsafeSysctls = []string{"net.core.*"} })
		require.Equal(s, []string{"a main"}, s.running())
	})
}

// A pod with a user namespace waits for runtime support. It keeps its ID range across agent and sandbox restarts, and
// releases it on deletion.
func TestUserNamespaceWaits(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		mapped := editedPod(newPod("a"), func(p *corev1.Pod) { p.Spec.HostUsers = new(false) })
		s.send("file", mapped)
		s.advance(time.Minute)
		require.Empty(s, s.calls("RunPodSandbox", ""), "the pod never runs without its user namespace")
		require.Contains(s, s.events("a")[len(s.events("a"))-1], "cannot run pod shop/a: spec.hostUsers is false, but containerd")
		s.cri.SetUserNamespaces(true)
		s.advance(31 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
		users := s.cri.Snapshot().Sandboxes[0].Annotations["nodelet.dev/users"]
		require.NotEmpty(s, users)

		other := editedPod(newPod("b"), func(p *corev1.Pod) { p.Spec.HostUsers = new(false) })
		s.restart()
		s.send("file", mapped, other)
		s.advance(time.Minute)
		require.Equal(s, []string{"a main", "b main"}, s.running())
		seen := map[string]bool{}
		for _, b := range s.cri.Snapshot().Sandboxes {
			seen[b.Annotations["nodelet.dev/users"]] = true
		}
		require.Len(s, seen, 2, "each pod has its own ID range")
		require.True(s, seen[users])

		s.send("file")
		s.advance(time.Minute)
		require.Empty(s, s.running())
		left, err := s.a.store.Meta("userns")
		require.NoError(s, err)
		require.Nil(s, left)
	})
}

// A sidecar change that the policy blocks reaches the running pod once the policy is relaxed.
func TestPodSecuritySidecars(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.reloadWith(enforce("baseline"))
		set := []*kruise.SidecarSet{s.newSidecarSet("logs",
			"selector: {matchLabels: {app: web}}\ncontainers: [{name: log, image: 'log:1', securityContext: {privileged: true}}]", "nodelet.dev/existing-pods: Inject")}
		s.sendWithSidecarSets(nil, selectedPod("a"))
		s.sendWithSidecarSets(set, selectedPod("a"))
		s.advance(time.Minute)
		require.Equal(s, "main=app:1", s.images("a"))
		s.reloadWith(func(c *config.Configuration) { c.PodSecurity.Warn = "restricted" })
		s.advance(time.Minute)
		require.Equal(s, "main=app:1", s.images("a"))
		require.Len(s, s.eventsWithReason("a", "InjectionFailed"), 1)
		s.reloadWith(enforce(""))
		s.advance(time.Minute)
		require.Equal(s, "log=log:1 main=app:1", s.images("a"))
	})
}
