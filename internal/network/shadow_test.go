package network

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

func portmapRules(sandbox, match, destination string) string {
	return fmt.Sprintf(`-A PREROUTING -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT
-A CNI-HOSTPORT-DNAT -m comment --comment "dnat name: \"net\" id: \"%s\"" -j CNI-DN-%[1]s
-A CNI-DN-%[1]s -s 127.0.0.1/32 %[2]s -j CNI-HOSTPORT-SETMARK
-A CNI-DN-%[1]s %[2]s -j DNAT --to-destination %[3]s
`, sandbox, match, destination)
}

var webAttachment = attachment{
	sandbox: "fff", address: netip.MustParseAddr("10.0.0.9"),
	hostPorts: []portMapping{{HostIP: "192.0.2.7", Protocol: "tcp", HostPort: 8080, ContainerPort: 80}},
}

func TestEarlierRulesShadowAHostPort(t *testing.T) {
	const port = "-p tcp -m tcp --dport 8080"
	own, equal := portmapRules("fff", port, "10.0.0.9:80"), portmapRules("aaa", port, "10.0.0.9:80")
	saved := func(match string) string { return portmapRules("aaa", match, "10.0.0.2:80") }
	shadowed := RuleFault{ShadowedBy: []string{"CNI-DN-aaa"}}
	for name, tt := range map[string]struct {
		rules string
		want  RuleFault
	}{
		"intact":             {own, RuleFault{}},
		"flushed":            {"", RuleFault{LostHostPorts: true}},
		"saved":              {saved(port) + own, shadowed},
		"saved twice":        {saved(port) + portmapRules("bbb", port, "10.0.0.3:80") + own, RuleFault{ShadowedBy: []string{"CNI-DN-aaa", "CNI-DN-bbb"}}},
		"same host address":  {saved("-d 192.0.2.7/32 "+port) + own, shadowed},
		"other host address": {saved("-d 192.0.2.8/32 "+port) + own, RuleFault{}},
		"other port":         {saved("-p tcp --dport 808") + own, RuleFault{}},
		"other protocol":     {saved("-p udp --dport 8080") + own, RuleFault{}},
		"later":              {own + saved(port), RuleFault{}},
		"same destination":   {equal + own, RuleFault{}},
		"restored over ours": {saved(port), RuleFault{LostHostPorts: true, ShadowedBy: shadowed.ShadowedBy}},
	} {
		require.Equal(t, tt.want, parseRules(tt.rules).faults([]attachment{webAttachment})["fff"], name)
	}
}

func FuzzShadowingChains(f *testing.F) {
	f.Add(portmapRules("a;b", "-p tcp --dport 8080", "10.0.0.2:80"))
	f.Fuzz(func(t *testing.T, text string) {
		for _, chain := range parseRules(text).shadowingChains(webAttachment, webAttachment.hostPorts[0]) {
			require.Regexp(t, `^[\w-]+$`, chain)
		}
	})
}

func TestRulesAreReadOnlyIfTheyMayHaveChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reads, generation := 0, uint32(1)
		c := RuleChecker{
			Generation: func() (uint32, error) { return generation, nil },
			Faults: func(context.Context) (map[string]RuleFault, error) {
				reads++
				return map[string]RuleFault{"old": {LostHostPorts: true}}, nil
			},
		}
		r := &podsync.Report{Pod: &corev1.Pod{}, Observed: pod.Observation{Sandboxes: []pod.Sandbox{{ID: "old", Ready: true}}}}
		expect := func(wantReads, wantFaults int) {
			t.Helper()
			require.Len(t, c.Check(t.Context(), []*podsync.Report{r}), wantFaults)
			require.Equal(t, wantReads, reads)
		}
		expect(1, 1)
		expect(1, 1)
		generation++
		expect(2, 1)
		time.Sleep(recheckPeriod)
		expect(3, 1)
		r.Observed.Sandboxes = []pod.Sandbox{{ID: "new", Ready: true}, {ID: "old"}}
		expect(4, 0)
		r.Observed.Sandboxes = []pod.Sandbox{{ID: "old", Ready: true, EarlierBoot: true}}
		expect(4, 0)
	})
}
