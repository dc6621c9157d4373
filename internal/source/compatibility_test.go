package source

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

func role(name, rule string) string {
	return "---\n{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: " + name + "}, rules: [{apiGroups: [''], " + rule + "}]}\n"
}

func TestCompatibilityWarnings(t *testing.T) {
	const binding = "---\n{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: b}, " +
		"roleRef: {kind: Role, name: r}, subjects: [{kind: ServiceAccount, name: default}]}\n"
	const noAutomount = "---\n{apiVersion: v1, kind: ServiceAccount, metadata: {name: default}, automountServiceAccountToken: false}\n"
	const tokenSecret = "{apiVersion: v1, kind: Secret, type: kubernetes.io/service-account-token, " +
		"metadata: {name: s, annotations: {kubernetes.io/service-account.name: a}}"
	reads := binding + role("r", "verbs: [get], resources: [pods]")
	policy := func(spec string) string { return document("networking.k8s.io/v1", "NetworkPolicy", "a", spec) }
	const backend = "defaultBackend: {service: {name: a, port: {number: 80}}}"
	class := document("networking.k8s.io/v1", "IngressClass", "a", "controller: example.com/a")
	ingress, route := document("networking.k8s.io/v1", "Ingress", "a", backend), document("example.com/v1", "Route", "a", "")
	for _, tt := range []struct {
		text   string
		access bool
		want   string
	}{
		{text: reads, want: "podAPIAccess: true"},
		{text: reads, access: true},
		{text: reads + noAutomount},
		{text: binding},
		{text: binding + role("r", "verbs: [patch], resources: [events, pods/status]"), access: true},
		{text: binding + role("r", "verbs: ['*'], resources: [secrets]"), access: true, want: "may write secrets"},
		{text: binding + role("r", "verbs: [get], resources: [secrets], resourceName: [a]"), want: `did you mean "resourceNames"`},
		{text: ingress, want: "no IngressClass"},
		{text: ingress + class},
		{text: document("networking.k8s.io/v1", "Ingress", "a", "ingressClassName: b, "+backend) + class, want: "no IngressClass"},
		{text: document("policy/v1beta1", "PodDisruptionBudget", "a", ""), want: "must be policy/v1"},
		{text: route, want: "no CustomResourceDefinition"},
		{text: route + document("apiextensions.k8s.io/v1", "CustomResourceDefinition", "routes.example.com",
			"group: example.com, names: {kind: Route, plural: routes}, versions: [{name: v1, served: true}]")},
		{text: document("example.com/v1", "Route", "a, labels: {a: 1}", ""), want: "in quotes"},
		{text: policy("podSelector: {}")},
		{text: tokenSecret + "}\n", want: "gets no token"},
		{text: tokenSecret + ", stringData: {token: abc}}\n"},
	} {
		h := newLastGoodStore(objects.FileSource, nil)
		h.podAPIAccess = tt.access
		loadManifest(h, "/pod", document("v1", "Pod", "p", "containers: [{name: c, image: i, ports: [{name: http, containerPort: 80}]}]"))
		problems := loadManifest(h, "/m", tt.text).Problems
		require.Len(t, problems, min(len(tt.want), 1), tt.text)
		require.Contains(t, messages(problems), tt.want)
		require.True(t, tt.want == "" || problems[0].Warning())
	}
}

func TestApplicationsMayDuplicateAStoredOnlyObject(t *testing.T) {
	h := newLastGoodStore(objects.FileSource, nil)
	first := loadManifest(h, "/b", role("r", "verbs: [get], resources: [pods]")).Objects
	require.Len(t, first, 1)
	require.Empty(t, loadManifest(h, "/a", role("r", "resources: [pods], verbs: [get]")).Problems)
	s := loadManifest(h, "/a", role("r", "resources: [secrets], verbs: [get]"))
	require.Contains(t, messages(s.Problems), "differs from its copy in /b")
	require.Equal(t, first, s.Objects)
	require.Equal(t, first, loadManifest(h, "/b", "{").Objects, "the last good version stays")
	h.forget("/b")
	require.Equal(t, "/a", h.buildSet().Objects[0].GetAnnotations()[pod.OriginAnnotation])
}
