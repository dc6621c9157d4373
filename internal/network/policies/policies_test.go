package policies

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/source"
)

// parse returns policies in the namespace shop.
func parse(t *testing.T, specs ...string) []Policy {
	t.Helper()
	var text strings.Builder
	for i, spec := range specs {
		text.WriteString("---\n{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {namespace: shop, name: p" + strconv.Itoa(i) +
			"}, spec: {" + spec + "}}\n")
	}
	out := Of(source.Parse("policies.yaml", []byte(text.String())).StoredOnly)
	require.Len(t, out, len(specs))
	return out
}

func podWithPort(namespace, app string, http int32) *corev1.Pod {
	return &corev1.Pod{
		Namespace: namespace, Labels: map[string]string{"app": app},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Ports: []corev1.ContainerPort{{Name: "http", ContainerPort: http}}}}},
	}
}

func TestRules(t *testing.T) {
	addresses := map[string]netip.Addr{
		"db": netip.MustParseAddr("10.9.0.2"), "web": netip.MustParseAddr("10.9.0.3"), "blog": netip.MustParseAddr("10.9.0.4"),
		"dns": netip.MustParseAddr("10.96.0.10"), "lan": netip.MustParseAddr("192.0.2.1"), "printer": netip.MustParseAddr("192.0.2.200"),
	}
	endpoints := []Endpoint{
		{podWithPort("shop", "db", 80), addresses["db"]},
		{podWithPort("shop", "web", 81), addresses["web"]},
		{podWithPort("blog", "web", 82), addresses["blog"]},
	}
	const (
		db      = "podSelector: {matchLabels: {app: db}}, "
		egress  = "policyTypes: [Egress], egress: "
		web     = "podSelector: {matchLabels: {app: web}}"
		team    = "namespaceSelector: {matchLabels: {team: a}}"
		kubeDNS = "{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}, podSelector: {matchLabels: {k8s-app: kube-dns}}}"
	)
	// A connection is CLIENT>SERVER:PORT, with /UDP unless it uses TCP. Policies are separated by semicolons, and "was" precedes the
	// previous version of a policy.
	for _, tt := range []struct{ specs, open, closed string }{
		{"", "db>blog:80 db>db:80 db>lan:80", "web>db:80 blog>web:80 lan>db:80"},
		{db + "ingress: [{from: [{" + web + "}]}]", "web>db:1/UDP blog>web:80", "blog>db:80 lan>db:80"},
		{db + "ingress: [{from: [{" + team + "}]}]", "blog>db:80", "web>db:80"},
		{db + "ingress: [{from: [{namespaceSelector: {}, " + web + "}]}]", "blog>db:80 web>db:80", "lan>db:80"},
		{db + "ingress: [{from: [{podSelector: {matchLabels: {app: absent}}}]}]", "", "web>db:80 lan>db:80"},
		{db + "ingress: [{from: [{ipBlock: {cidr: 192.0.2.0/24, except: [192.0.2.128/25]}}]}]", "lan>db:80", "printer>db:80 web>db:80"},
		{db + "ingress: [{from: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.0.0.0/8]}}, {" + web + "}]}]", "web>db:80 lan>db:80", "blog>db:80"},
		{db + "ingress: [{from: [{ipBlock: {cidr: '::/0'}}]}]", "", "lan>db:80"},
		{db + "ingress: [{ports: [{port: 80, endPort: 82}, {protocol: UDP}]}]", "lan>db:82 lan>db:9/UDP", "lan>db:83 lan>db:79"},
		{"ingress: [{ports: [{port: http}]}]", "lan>db:80 lan>web:81", "lan>db:81 lan>web:80 lan>db:80/UDP"},
		{"ingress: [{ports: [{port: absent}]}]", "", "lan>db:80"},
		{db + "ingress: [{ports: [{port: 1}]}]; ingress: [{ports: [{port: 2}]}]", "lan>db:1 lan>db:2 lan>web:2", "lan>web:1"},
		{db + egress + "[]", "web>db:80", "db>web:80 db>lan:80 db>dns:53/UDP"},
		{db + egress + "[{ports: [{port: http}]}]", "db>web:81 db>blog:82", "db>web:82 db>lan:80"},
		{db + egress + "[{to: [{" + team + "}], ports: [{port: http}]}]", "db>blog:82", "db>web:81"},
		{db + egress + "[{}]; " + web, "db>blog:80", "db>web:80"},
		{egress + "[{to: [" + kubeDNS + "], ports: [{port: 53, protocol: UDP}]}]", "db>dns:53/UDP", "db>dns:53 db>lan:53/UDP"},
		{egress + "[{to: [{namespaceSelector: {}}], ports: [{port: dns, protocol: UDP}, {port: dns-tcp}]}]", "db>dns:53/UDP db>dns:53", ""},
		{egress + "[{to: [{podSelector: {}}]}]", "db>web:80", "db>dns:53/UDP"},
		{db + "ingress: [{ports: [{port: 2}]}] was ingress: [{ports: [{port: 1}]}]", "lan>db:1 lan>db:2 lan>web:3", "lan>db:3"},
		{db + egress + "[{ports: [{port: 2}]}] was " + egress + "[{ports: [{port: 1}]}]", "db>lan:1 db>lan:2 web>lan:3", "db>lan:3"},
		{db + "ingress: [] was " + db + egress + "[{ports: [{port: 1}]}]", "db>lan:3", "lan>db:1"},
	} {
		specs, previous, hasPrevious := strings.Cut(tt.specs, " was ")
		set := Set{Policies: parse(t, strings.Split(specs, ";")...), Namespaces: map[string]map[string]string{"blog": {"team": "a"}}}
		if hasPrevious {
			set.Previous = parse(t, previous)
		}
		rules := set.Rules(endpoints, addresses["dns"])
		for connection := range strings.FieldsSeq(tt.open + " " + tt.closed) {
			f := strings.FieldsFunc(connection+"/TCP", func(r rune) bool { return strings.ContainsRune(">:/", r) })
			got := rules.Allows(addresses[f[0]], netip.MustParseAddrPort(addresses[f[1]].String()+":"+f[2]), corev1.Protocol(f[3]))
			require.Equal(t, slices.Contains(strings.Fields(tt.open), connection), got, "%s with %s", connection, tt.specs)
		}
	}
}

func TestNeedingEnforcement(t *testing.T) {
	pods := []*corev1.Pod{podWithPort("shop", "db", 80)}
	for spec, want := range map[string]bool{
		"": true,
		"egress: [{}], ingress: [{ports: [{port: 80}]}]":                                       false,
		"ingress: [{ports: [{port: http}]}]":                                                   false,
		"ingress: [{}, {from: [{podSelector: {}}]}]":                                           false,
		"ingress: [{ports: [{port: 81}]}]":                                                     true,
		"ingress: [{ports: [{port: 80}], from: [{podSelector: {}}]}]":                          true,
		"ingress: [{ports: [{port: 80}]}, {ports: [{port: 5432}], from: [{podSelector: {}}]}]": true,
		"ingress: [{ports: [{port: 80}]}, {from: [{ipBlock: {cidr: 192.0.2.0/24}}]}]":          true,
		"policyTypes: [Ingress, Egress], ingress: [{}]":                                        true,
	} {
		require.Equal(t, want, len(NeedingEnforcement(parse(t, spec), pods)) > 0, spec)
	}

	router := func(hostNetwork bool, firewall string) []*corev1.Pod {
		containers := []corev1.Container{{Name: "kube-router", Args: []string{"--run-firewall=" + firewall}}}
		return []*corev1.Pod{{Spec: corev1.PodSpec{HostNetwork: hostNetwork, Containers: containers}}}
	}
	require.Empty(t, NeedingEnforcement(parse(t, ""), router(true, "true")))
	require.NotEmpty(t, NeedingEnforcement(parse(t, ""), router(true, "false")))
	require.NotEmpty(t, NeedingEnforcement(parse(t, ""), router(false, "true")))
}
