package references

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPolicySelectorThatStopsMatching(t *testing.T) {
	policy := func(spec string) string {
		return web + job + "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p}, spec: {" + spec + "}}\n"
	}
	from := func(peers string) string { return policy("ingress: [{from: [" + peers + "]}]") }
	to := func(peers string) string { return policy("egress: [{to: [" + peers + "]}]") }
	pods := func(labels string) string { return "{podSelector: {matchLabels: {" + labels + "}}}" }
	in := func(namespace, labels string) string {
		return "{namespaceSelector: {matchLabels: {" + namespace + "}}, podSelector: {matchLabels: {" + labels + "}}}"
	}
	good, typo, future := pods("id: web"), pods("id: wbe"), pods("id: future")
	const system = "kubernetes.io/metadata.name: kube-system"
	for name, c := range map[string]struct{ before, after, want string }{
		"a peer":              {from(good), from(typo), "in spec.ingress of NetworkPolicy default/p, the selector for pods {id=wbe} would match nothing"},
		"among other peers":   {from(future + "," + good), from(typo + "," + future), "replaces the selector for pods {id=web}"},
		"the policy's pods":   {policy("podSelector: {matchLabels: {id: web}}"), policy("podSelector: {matchLabels: {id: wbe}}"), "spec.podSelector"},
		"a namespace":         {to(in("team: shop", "id: web")), to(in("team: shpo", "id: web")), "in namespaces {team=shpo}"},
		"the DNS server":      {to(in(system, "k8s-app: kube-dns")), to(in(system, "k8s-app: coredns")), "k8s-app=coredns"},
		"to the DNS server":   {to(good), to(in(system, "k8s-app: kube-dns")), ""},
		"a configured label":  {to(good), to(in("team: shop", "id: web")), ""},
		"another match":       {from(good), from(pods("app: shop")), ""},
		"an added peer":       {from(good), from(good + "," + future), ""},
		"a removed peer":      {from(good + "," + future), from(future), ""},
		"a removed rule":      {from(good), policy("ingress: []"), ""},
		"a removed policy":    {from(good), web + job, ""},
		"another order":       {from(good + "," + future), from(future + "," + good), ""},
		"it matched nothing":  {from(future), from(typo), ""},
		"an address":          {from(good), from("{ipBlock: {cidr: 10.0.0.0/8}}"), ""},
		"the other direction": {from(good), to(future), ""},
		"renamed together":    {from(good), edited(from(good), "id: web", "id: www"), ""},
		"allowed":             {from(good), edited(from(typo), "{name: p}", "{name: p, annotations: {"+AllowAnnotation+": 'true'}}"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			messages, _ := broken(t, c.before, c.after)
			if c.want == "" {
				require.Empty(t, messages)
				return
			}
			require.Len(t, messages, 1)
			require.Contains(t, messages[0], c.want)
		})
	}
}
