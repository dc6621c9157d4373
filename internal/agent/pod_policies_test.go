package agent

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func policyManifest(spec string) string {
	return "---\n{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: fence, namespace: shop}, spec: {" + spec + "}}\n"
}

const onlyWebReachesDB = "podSelector: {matchLabels: {app: db}}, ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]"

func appPod(name, app string) *corev1.Pod {
	return editedPod(newPod(name), func(p *corev1.Pod) { p.Labels = map[string]string{"app": app} })
}

func addressOf(s *testAgent, name string) netip.Addr {
	return netip.MustParseAddr(s.getPod(name).Status.PodIP)
}

func reaches(s *testAgent, client, server string) bool {
	return s.filter.rules().Allows(addressOf(s, client), netip.AddrPortFrom(addressOf(s, server), 80), corev1.ProtocolTCP)
}

// withFencedDB runs a test with the pods db, web and guest, and a policy by which only web reaches db.
func withFencedDB(t *testing.T, test func(s *testAgent, deliver func())) {
	t.Helper()
	withAgent(t, fakecri.Options{PullAny: true}, []string{objects.FileSource}, func(s *testAgent) {
		deliver := func() {
			s.sendWith(policyManifest(onlyWebReachesDB), appPod("db", "db"), appPod("web", "web"), appPod("guest", "guest"))
		}
		deliver()
		require.True(s, reaches(s, "web", "db"))
		require.False(s, reaches(s, "guest", "db"))
		test(s, deliver)
	})
}

func TestNoContainerStartsBeforeItsRules(t *testing.T) {
	withFencedDB(t, func(s *testAgent, deliver func()) {
		s.stop()
		s.cri.Reboot()
		require.NoError(s, s.cri.Resume())
		s.filter.edit(func(f *filterState) { f.history, f.endpoints, f.delay = nil, nil, 10*time.Second })
		s.start()
		deliver()
		require.Empty(s, s.running(), "also a pod that no policy selects may have got the address of a peer")
		// The pods need not start together, because one that gets its address during a sync waits for the next.
		for i := 0; i < 30 && len(s.running()) < 3; i++ {
			s.advance(time.Second)
			var known []string
			for _, e := range s.filter.get().endpoints {
				known = append(known, e.Pod.Name+" main")
			}
			require.Subset(s, known, s.running(), "a container runs before the rules know its pod")
		}
		require.Len(s, s.running(), 3)
		require.True(s, reaches(s, "web", "db"))
		require.False(s, reaches(s, "guest", "db"))
	})
}

func TestRulesDoNotOpenWhileTheAgentRestarts(t *testing.T) {
	withFencedDB(t, func(s *testAgent, deliver func()) {
		before, db := len(s.filter.get().history), addressOf(s, "db")
		s.restart()
		s.advance(time.Minute) // the source is late
		deliver()
		require.Greater(s, len(s.filter.get().history), before)
		for _, rules := range s.filter.get().history[before:] {
			require.NotNil(s, rules)
			require.Equal(s, []netip.Addr{db}, rules.Ingress.Isolated)
		}
	})
}

func TestRulesOutlastALostStateFile(t *testing.T) {
	withFencedDB(t, func(s *testAgent, deliver func()) {
		before := s.filter.rules()
		s.stop()
		s.loseState()
		s.start()
		s.advance(time.Minute) // the source is late
		require.Same(s, before, s.filter.rules())
		deliver()
		require.False(s, reaches(s, "guest", "db"))
	})
}

func TestRulesFollowLabelsAndPolicies(t *testing.T) {
	withFencedDB(t, func(s *testAgent, _ func()) {
		pods := []*corev1.Pod{appPod("db", "db"), appPod("web", "old"), appPod("guest", "web")}
		s.sendWith(policyManifest(onlyWebReachesDB), pods...)
		require.False(s, reaches(s, "web", "db"))
		require.True(s, reaches(s, "guest", "db"))

		byTeam := policyManifest("ingress: [{from: [{namespaceSelector: {matchLabels: {team: a}}}]}]")
		s.sendWith(byTeam, pods...)
		require.False(s, reaches(s, "guest", "db"))
		m := source.Parse("objects.yaml", []byte(byTeam+"---\n{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {team: a}}}"))
		s.sendSet(objects.Set{Source: objects.FileSource, Pods: pods, Objects: m.StoredOnly})
		s.advance(time.Second)
		s.sendSet(objects.Set{Source: objects.FileSource, Pods: pods, Objects: append(m.Objects, m.StoredOnly...)})
		s.advance(time.Second)
		require.True(s, reaches(s, "guest", "db"), "only the Namespace has changed")
		require.Equal(s, []string{"db", "guest", "web"}, s.a.Status(s.Context()).NetworkPolicies[0].Pods)

		s.send(objects.FileSource, pods...)
		s.advance(time.Second)
		require.Nil(s, s.filter.rules())
	})
}

func TestNodeWithoutPoliciesWritesNoRules(t *testing.T) {
	withAgent(t, fakecri.Options{PullAny: true}, []string{objects.FileSource}, func(s *testAgent) {
		s.send(objects.FileSource, newPod("db"))
		s.advance(time.Minute)
		require.Len(s, s.running(), 1)
		require.Empty(s, s.filter.get().history)
	})
}

func TestUnenforcedPolicyIsAProblem(t *testing.T) {
	withAgent(t, fakecri.Options{PullAny: true}, []string{objects.FileSource}, func(s *testAgent) {
		s.filter.edit(func(f *filterState) { f.err = errors.New("no nft") })
		require.Equal(s, "no nft", s.a.Inspection().PolicySupport(s.Context()).Problem)
		s.sendWith(policyManifest("ingress: [{}]"), appPod("db", "db"))
		require.Len(s, s.running(), 1)
		require.Empty(s, s.problems(), "the policy restricts nothing")

		s.sendWith(policyManifest(onlyWebReachesDB), appPod("db", "db"), appPod("web", "web"))
		require.Len(s, s.running(), 2)
		require.Equal(s, "PolicyNotEnforced shop/networkpolicy/fence", s.problems())
		require.False(s, s.a.Status(s.Context()).NetworkPolicies[0].Enforced)

		s.filter.edit(func(f *filterState) { f.err = nil })
		s.advance(time.Minute)
		require.Empty(s, s.problems())
		require.True(s, reaches(s, "web", "db"))
	})
}

func TestCommandJobReachesWhatItsWorkloadReaches(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		r.set.Pods = []*corev1.Pod{appPod("db", "db"), appPod("guest", "guest")}
		r.set.Objects = source.Parse("objects.yaml", []byte(policyManifest(onlyWebReachesDB))).StoredOnly
		r.applyFor(time.Minute)
		_, err := r.a.RunCommand(r.Context(), apps.KeyOf(r.web), agentapi.CommandRequest{Job: "fix", Command: []string{"sleep", "100"}})
		require.NoError(r, err)
		r.advance(3 * time.Second)
		require.True(r, reaches(r.testAgent, "fix-0", "db"))
		require.False(r, reaches(r.testAgent, "guest", "db"))
		require.NotContains(r, r.getPod("fix-0").Labels, "app")
	})
}

func TestSelfTestSkipsPodsThatPoliciesKeepFromDNS(t *testing.T) {
	for spec, want := range map[string]string{"policyTypes: [Egress]": "", "policyTypes: [Ingress]": "NetworkBroken node"} {
		withRollouts(t, 1, func(r *rolloutFixture) {
			r.applyFor(time.Minute)
			var network fakeForwarding
			network.connect(r.testAgent)
			r.a.monitor.host.policies.DNSAddress = r.a.monitor.host.prober.Server
			r.set.Objects = source.Parse("objects.yaml", []byte(policyManifest(spec))).StoredOnly
			r.applyFor(time.Second)
			network.dropsPods.Store(true)
			r.advance(5 * time.Minute)
			require.Equal(r, want, r.problems(), spec)
		})
	}
}

func TestClusterNodeEnforcesNoLocalPolicy(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.set.Objects = source.Parse("objects.yaml", []byte(policyManifest(""))).StoredOnly
		r.applyFor(time.Minute)
		require.NotNil(r, r.filter.rules())
		r.stop()
		r.joinCluster()
		r.start()
		defer r.closeReporter()
		r.send(pod.ClusterSource)
		r.applyFor(time.Minute)
		require.Nil(r, r.filter.rules())
		require.Equal(r, "PolicyNotEnforced shop/networkpolicy/fence", r.problems())
	})
}

func TestOldPodsKeepTheirConnectionsWhileAHookFails(t *testing.T) {
	withChart(t, func(c chartFixture) {
		allow := func(app string) {
			text := policyManifest("ingress: [{from: [{podSelector: {matchLabels: {app: " + app + "}}}]}]")
			c.set.Objects = source.Parse(pod.Origin(c.web), []byte(text)).StoredOnly
			c.set.Objects[0].GetAnnotations()[pod.SourceAnnotation] = objects.FileSource
		}
		clients := func() []bool {
			return []bool{reaches(c.testAgent, "old", "web-0"), reaches(c.testAgent, "new", "web-0"), reaches(c.testAgent, "guest", "web-0")}
		}
		c.set.Pods = []*corev1.Pod{appPod("old", "old"), appPod("new", "new"), appPod("guest", "guest")}
		allow("old")
		c.release("1", "first")
		allow("new")
		c.release("2", "bad")
		require.Equal(c, []bool{true, true, false}, clients())
		require.Len(c, c.a.Status(c.Context()).NetworkPolicies, 1)

		before := len(c.filter.get().history)
		c.restart()
		c.advance(time.Minute) // the source is late
		c.apply()
		for _, rules := range c.filter.get().history[before:] {
			require.True(c, rules.Allows(addressOf(c.testAgent, "old"), netip.AddrPortFrom(addressOf(c.testAgent, "web-0"), 80), corev1.ProtocolTCP))
		}
		require.Equal(c, []bool{true, true, false}, clients())
		require.Len(c, c.a.Status(c.Context()).NetworkPolicies, 1)

		c.release("2", "second")
		require.Equal(c, []bool{false, true, false}, clients())
	})
}
