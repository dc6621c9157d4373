package deploy

import "strings"

func networkPolicyRows() []apiRow {
	const kind, spec = "networking.k8s.io/v1 NetworkPolicy", "spec: {podSelector: {}}"
	valid := manifestOf(kind, "", spec)
	edited := func(old, replacement string) string { return strings.Replace(valid, old, replacement, 1) }
	policy := func(spec string) string { return manifestOf(kind, "", "spec: {"+spec+"}") }
	port := func(port string) string { return policy("ingress: [{ports: [" + port + "]}]") }
	peer := func(peer string) string { return policy("egress: [{to: [" + peer + "]}]") }
	rows := []apiRow{
		rowOf("plain", valid),
		rowOf("without a spec", manifestOf(kind, "", "")),
		rowOf("null values", policy("podSelector: {matchLabels: null}, ingress: null, egress: [{to: null, ports: null}]")),
		rowOf("exported", manifestOf(kind, `generation: 2, creationTimestamp: "2020-01-01T00:00:00Z"`, spec)),
		rowOf("status", manifestOf(kind, "", spec+", status: {}")).differs(exported),
		rowOf("label twice", manifestOf(kind, "labels: {a: b, a: b}", spec)),
		rowOf("invalid label", manifestOf(kind, "labels: {a: b c}", spec)),
		rowOf("unquoted annotation", manifestOf(kind, "annotations: {a: true}", spec)),
		rowOf("unknown field in the metadata", manifestOf(kind, "namespce: shop", spec)),
		rowOf("upper-case name", edited("NAME", "NAME-A")),
		rowOf("mistyped spec", manifestOf(kind, "", "spec: 1")),
		rowOf("misspelled spec", edited("spec:", "sepc:")),
		rowOf("rules beside the spec", manifestOf(kind, "", spec+", ingress: [{}]")),
		rowOf("unknown field", policy("policyType: [Ingress]")),
		rowOf("field in upper case", policy("Ingress: [{}]")),
		rowOf("policy type in lower case", policy("policyTypes: [ingress]")),
		rowOf("policy type twice", policy("policyTypes: [Ingress, Ingress]")),
		rowOf("three policy types", policy("policyTypes: [Ingress, Egress, Egress]")),
		rowOf("selector without matchLabels", policy("podSelector: {app: a}")),
		rowOf("unquoted selector value", policy("podSelector: {matchLabels: {a: true}}")),
		rowOf("invalid selector value", policy("podSelector: {matchLabels: {a: b c}}")),
		rowOf("unknown operator", policy("podSelector: {matchExpressions: [{key: a, operator: in, values: [b]}]}")),
		rowOf("to in an ingress rule", policy("ingress: [{to: [{podSelector: {}}]}]")),
		rowOf("ports", port("{port: http}, {protocol: SCTP}, {port: 80, endPort: 90, protocol: UDP}, {}")),
		rowOf("port as a number", port("80")),
		rowOf("port number in quotes", port("{port: '80'}")),
		rowOf("port 0", port("{port: 0}")),
		rowOf("unknown protocol", port("{protocol: ICMP}")),
		rowOf("reversed range", port("{port: 90, endPort: 80}")),
		rowOf("range from a name", port("{port: http, endPort: 90}")),
		rowOf("peers", peer("{podSelector: {}, namespaceSelector: {}}, {ipBlock: {cidr: '::/0', except: ['fd00::/8']}}")),
		rowOf("empty peer", peer("{}")),
		rowOf("ipBlock with a selector", peer("{podSelector: {}, ipBlock: {cidr: 10.0.0.0/8}}")),
		rowOf("ipBlock without a cidr", peer("{ipBlock: {}}")),
		rowOf("cidr without a length", peer("{ipBlock: {cidr: 192.0.2.1}}")),
		rowOf("cidr with host bits", peer("{ipBlock: {cidr: 192.0.2.1/24}}")).differs(newerAPI),
		rowOf("except outside the cidr", peer("{ipBlock: {cidr: 10.0.0.0/8, except: [192.0.2.0/24]}}")),
		rowOf("v1beta1", edited("io/v1", "io/v1beta1")),
		rowOf("extensions", edited("networking.k8s.io/v1", "extensions/v1beta1")),
		rowOf("core group", edited("networking.k8s.io/v1", "v1")),
		rowOf("without a version", edited("io/v1", "io")),
		rowOf("misspelled group", edited("k8s.io", "k8.io")),
		rowOf("shortened group", edited("networking.k8s.io", "network.k8s.io")),
		rowOf("misspelled kind", edited("NetworkPolicy", "Networkpolicy")),
		rowOf("edit of the selector", valid, policy("podSelector: {matchLabels: {a: b}}")),
		rowOf("edit with an unknown field", valid, policy("podSelector: {}, policyType: [Ingress]")),
		rowOf("edit with an unknown field in the metadata", valid, manifestOf(kind, "lables: {a: b}", spec)),
		rowOf("edit with an invalid cidr", valid, peer("{ipBlock: {cidr: 192.0.2.0/33}}")),
	}
	for i := range rows {
		rows[i].name = "NetworkPolicy: " + rows[i].name
	}
	return rows
}
