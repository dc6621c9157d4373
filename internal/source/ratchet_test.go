package source

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// upgradedStore returns the store of an agent whose previous nodelet version, which had no ratcheted checks, stored the file /m.
func upgradedStore(t *testing.T, text string) *lastGoodStore {
	t.Helper()
	m := Parse("/m", []byte(text))
	require.Empty(t, m.Errors())
	var stored []objects.Object
	for _, o := range append(m.Objects, m.StoredOnly...) {
		raw, err := json.Marshal(o)
		require.NoError(t, err)
		var read objects.Object = &apis.StoredOnlyObject{}
		if _, storedOnly := o.(*apis.StoredOnlyObject); !storedOnly {
			read = apis.New(apis.KindOf(o)).(objects.Object)
		}
		require.NoError(t, json.Unmarshal(raw, read))
		stored = append(stored, read)
	}
	return newLastGoodStore(objects.FileSource, map[string][]objects.Object{"/m": stored})
}

func jsonOf(t *testing.T, o objects.Object) string {
	t.Helper()
	raw, err := json.Marshal(o)
	require.NoError(t, err)
	return string(raw)
}

func errorsOf(s objects.Set) string {
	return messages((&Manifest{Problems: s.Problems}).Errors())
}

func TestRatchetedChecks(t *testing.T) {
	const name = "web, labels: {v: one}"
	ingress := document("networking.k8s.io/v1", "Ingress", name, "defaultBackend: {service: {name: a, port: {number: 80}}}")
	class := document("networking.k8s.io/v1", "IngressClass", name, "controller: example.com/a")
	service := document("v1", "Service", name+", annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: 0.0.0.0/0}",
		"type: LoadBalancer, ports: [{port: 80}]")
	policy := document("networking.k8s.io/v1", "NetworkPolicy", name, "ingress: [{ports: [{port: 80}]}]")
	for _, c := range []struct {
		valid, old, replacement, want string
		// neverStored means that earlier nodelet versions ignored the invalid object.
		neverStored bool
	}{
		{ingress, "{number: 80}", "80", "spec.defaultBackend.service.port: must be an object", false},
		{ingress, "number: 80", "number: 80, name: http", "cannot set both", false},
		{ingress, "spec: {", "spec: {tsl: [], ", `did you mean "tls"`, false},
		{ingress, "kind: Ingress", "kind: Ingres", `did you mean "Ingress"`, false},
		{ingress, "labels:", "annotations: {a: true}, labels:", "metadata.annotations[a]: must be a string", true},
		{ingress, "spec: {", "spec: {a: .inf, ", "not a finite number", true},
		{ingress, "networking.k8s.io/v1", "extensions/v1beta1", "apiVersion: must be networking.k8s.io/v1", true},
		{class, "example.com/a", "[a]", "spec.controller: must be a string", false},
		{policy, "spec: {", "spec: {policyType: [], ", `spec.policyType: unknown field`, false},
		{policy, "{port: 80}", "80", "spec.ingress[0].ports[0]: must be an object", false},
		{policy, "port: 80", "port: 80800", "spec.ingress[0].ports[0].port: Invalid value", false},
		{policy, "spec:", "sepc:", `sepc: unknown field`, false},
		{policy, "kind: NetworkPolicy", "kind: NetworkPolicies", `did you mean "NetworkPolicy"`, false},
		{policy, "k8s.io", "k8.io", "NetworkPolicy default/web at line", false},
		{policy, "io/v1", "io/v1beta1", "must be networking.k8s.io/v1", true},
		{policy, "name: web", "generateName: web", "metadata.name: must be set", true},
		{service, "0.0.0.0/0", "10.0.0.0/8", "load-balancer-source-ranges]: not supported", false},
	} {
		invalid := strings.Replace(c.valid, c.old, c.replacement, 1)
		t.Run(c.want+"/edit keeps the last good version", func(t *testing.T) {
			h := newLastGoodStore(objects.FileSource, nil)
			before := loadManifest(h, "/m", pods("a=1")+c.valid)
			require.Empty(t, errorsOf(before))
			for _, h := range []*lastGoodStore{h, upgradedStore(t, pods("a=1")+c.valid)} {
				set := loadManifest(h, "/m", pods("a=2")+invalid)
				require.Contains(t, errorsOf(set), c.want)
				require.Equal(t, "a=1", podsOf(set))
				require.Len(t, set.Objects, 1)
				require.JSONEq(t, jsonOf(t, before.Objects[0]), jsonOf(t, set.Objects[0]))
			}
		})
		t.Run(c.want+"/new object is rejected", func(t *testing.T) {
			set := loadManifest(newLastGoodStore(objects.FileSource, nil), "/m", invalid)
			require.Contains(t, errorsOf(set), c.want)
			require.Empty(t, set.Objects)
		})
		t.Run(c.want+"/undo", func(t *testing.T) {
			set := loadManifest(upgradedStore(t, pods("a=2")+c.valid), "/m", RestoredMark+pods("a=1")+invalid)
			require.Contains(t, messages(set.Problems), c.want)
			require.Equal(t, c.neverStored, errorsOf(set) != "", messages(set.Problems))
			require.Equal(t, c.neverStored, podsOf(set) == "a=2")
		})
		t.Run(c.want+"/upgrade", func(t *testing.T) {
			h := upgradedStore(t, pods("a=1")+invalid)
			if c.neverStored {
				require.Contains(t, errorsOf(loadManifest(h, "/m", pods("a=2")+invalid)), c.want)
				return
			}
			requireRelease := func(origin, release, label string) {
				set := loadManifest(h, origin, pods(release)+strings.Replace(invalid, "v: one", label, 1))
				require.Empty(t, errorsOf(set))
				require.Equal(t, release, podsOf(set))
				require.Contains(t, messages(set.Problems), c.want)
				require.Len(t, set.Objects, 1)
			}
			requireRelease("/m", "a=2", "v: one")
			requireRelease("/m", "a=3", "v: two")
			h.forget("/m")
			h.buildSet()
			requireRelease("/renamed", "a=4", "v: three")
			require.Empty(t, errorsOf(loadManifest(h, "/renamed", pods("a=5")+c.valid)))
		})
	}
}

func TestRatchetToleratesOnlyInstalledValues(t *testing.T) {
	ingress := func(metadata string, paths ...string) string {
		return document("networking.k8s.io/v1", "Ingress", "web"+metadata, "rules: [{http: {paths: ["+strings.Join(paths, ", ")+"]}}]")
	}
	path := func(fields string) string {
		return "{" + fields + ", backend: {service: {name: a, port: {number: 80}}}}"
	}
	service := func(ranges, port string) string {
		return document("v1", "Service", "web, annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: "+ranges+"}",
			"type: LoadBalancer, ports: [{port: "+port+"}]")
	}
	valid, relative, untyped := path("path: /, pathType: Prefix"), path("path: a, pathType: Prefix"), path("path: /b")
	for name, c := range map[string]struct{ installed, next, want string }{
		"another field":       {service("10.0.0.0/8", "80"), service("10.0.0.0/8", "81"), ""},
		"another value":       {service("10.0.0.0/8", "80"), service("10.1.0.0/16", "80"), "source-ranges"},
		"moved in its list":   {ingress("", relative), ingress("", valid, relative), ""},
		"missing field":       {ingress("", untyped), ingress(", labels: {v: two}", valid, untyped), ""},
		"missing again":       {ingress("", untyped), ingress("", untyped, path("path: /c")), "paths[1].pathType"},
		"a second fault":      {ingress("", relative), ingress("", relative, path("path: b, pathType: Prefix")), "paths[1].path"},
		"repeated key":        {ingress(", labels: {v: a, v: b}", valid), ingress(", labels: {v: a, v: b, w: c}", valid), ""},
		"new repeated key":    {ingress(", labels: {v: a}", valid), ingress(", labels: {v: a, v: b}", valid), "labels"},
		"value turns invalid": {ingress("", path("path: /a/../b, pathType: ImplementationSpecific")), ingress("", path("path: /a/../b, pathType: Exact")), "/../"},
	} {
		t.Run(name, func(t *testing.T) {
			set := loadManifest(upgradedStore(t, c.installed), "/m", c.next)
			require.Equal(t, c.want == "", errorsOf(set) == "", errorsOf(set))
			require.Contains(t, errorsOf(set), c.want)
			require.Contains(t, messages(set.Problems), "is invalid")
		})
	}
}
